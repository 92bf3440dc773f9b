package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"limpet/kubeobject"
)

// The formats in which a value is shown.
const (
	formatText = "text"
	formatJSON = "json"
	formatYAML = "yaml"
	formatHex  = "hex"
)

const (
	// maxNodes and maxDepth bound the JSON that is formatted. Each node needs some hundred bytes as YAML, and the
	// indentation grows with the depth.
	maxNodes = 40000
	maxDepth = 64
	// secretStart begins a Secret in protobuf, even if the rest is damaged.
	secretStart = "k8s\x00\n\x0c\n\x02v1\x12\x06Secret"
	// hidden replaces the values of a Secret.
	hidden = "(hidden)"
)

var errTooComplex = errors.New("it has too many or too deeply nested parts")

// isKubernetesKey reports whether a key is below the default prefix of kube-apiserver, or has the certificates of k3s.
func isKubernetesKey(key string) bool {
	hash, isBootstrap := strings.CutPrefix(key, "/bootstrap/")
	return strings.HasPrefix(key, "/registry/") || isBootstrap && len(hash) == 12 && strings.Trim(hash, "0123456789abcdef") == ""
}

// isStoredObject reports whether kube-apiserver has written a value, below whichever prefix. A manifest that somebody
// has stored as JSON has no uid.
func isStoredObject(value []byte) bool {
	return kubeobject.Read(value) != nil && (bytes.HasPrefix(value, []byte("k8s")) || bytes.Contains(value, []byte(`"uid":`)))
}

func isSecret(key string, value []byte) bool {
	object := kubeobject.Read(value)
	return strings.HasPrefix(key, "/registry/secrets/") || bytes.HasPrefix(value, []byte(secretStart)) || object != nil && object.Kind == "Secret"
}

// value is a stored value, prepared for showing.
type value struct {
	Object  *kubeobject.Object // nil unless it is one of Kubernetes
	Secret  bool
	Masked  bool     // raw is empty, and json has no values of the Secret
	Formats []string // the best one first
	Note    string
	raw     string
	json    []byte
	tree    *yaml.Node // of json
}

// viewOptions say what is left out of an object of Kubernetes.
type viewOptions struct{ Reveal, Managed bool }

func newValue(key string, raw []byte, o viewOptions) *value {
	v := &value{Object: kubeobject.Read(raw), raw: string(raw), json: raw, Formats: []string{formatText, formatHex}}
	if !isText(v.raw) {
		slices.Reverse(v.Formats)
	}
	v.Secret = isSecret(key, raw)
	if v.Masked = v.Secret && !o.Reveal; v.Masked {
		v.raw, v.json, v.Formats = "", nil, nil
	}
	structured := []string{formatJSON, formatYAML}
	if v.Object != nil {
		v.decodeObject(raw, o)
		slices.Reverse(structured)
	}
	if start := bytes.TrimSpace(v.json); json.Valid(start) && (start[0] == '{' || start[0] == '[') {
		var err error
		if v.tree, err = parseJSON(v.json); err != nil {
			v.Note = fmt.Sprintf("This value is not formatted, since %v.", err)
		} else {
			v.Formats = append(structured, v.Formats...)
		}
	}
	return v
}

// decodeObject sets json, or Note.
func (v *value) decodeObject(raw []byte, o viewOptions) {
	if v.Object.Encrypted != "" {
		v.Note = fmt.Sprintf("kube-apiserver has encrypted this object (%s). Only kubectl can show it.", keyText(v.Object.Encrypted))
		return
	}
	text, complete, err := kubeobject.JSON(raw)
	var object, metadata map[string]json.RawMessage
	if err != nil || json.Unmarshal(text, &object) != nil {
		v.Note = "This looks like an object of Kubernetes, but cannot be decoded."
		return
	}
	if !complete {
		v.Note = "This limpet does not know the type, or some of its fields. These have numbers instead of names."
	}
	if json.Unmarshal(object["metadata"], &metadata) == nil {
		if !o.Managed {
			delete(metadata, "managedFields")
		}
		if annotations := metadata["annotations"]; v.Masked && annotations != nil { // kubectl apply keeps a copy there
			metadata["annotations"] = masked(annotations)
		}
		object["metadata"] = marshal(metadata)
	}
	for name, field := range object {
		if v.Masked && !slices.Contains([]string{"apiVersion", "kind", "metadata", "type", "immutable"}, name) {
			object[name] = masked(field)
		}
	}
	v.json = marshal(object)
}

// masked returns an object with only its names, and nothing of any other JSON.
func masked(field json.RawMessage) json.RawMessage {
	mask := marshal(hidden)
	var names map[string]json.RawMessage
	if json.Unmarshal(field, &names) != nil {
		return mask
	}
	for name := range names {
		names[name] = mask
	}
	return marshal(names)
}

func marshal(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // v has only strings and valid JSON
	return b.Bytes()
}

// format returns wanted if the value has that format, else its best one; empty if nothing of it can be shown.
func (v *value) format(wanted string) string {
	switch {
	case slices.Contains(v.Formats, wanted):
		return wanted
	case len(v.Formats) == 0:
		return ""
	}
	return v.Formats[0]
}

// in returns the value in one of its formats. For hex, it returns the bytes.
func (v *value) in(format string) (string, error) {
	var b bytes.Buffer
	var err error
	switch format {
	case formatJSON:
		err = json.Indent(&b, bytes.TrimSpace(v.json), "", "  ")
	case formatYAML:
		e := yaml.NewEncoder(&b)
		e.SetIndent(2)
		e.CompactSeqIndent() // as kubectl
		err = errors.Join(e.Encode(v.tree), e.Close())
	default:
		return v.raw, nil
	}
	return b.String(), err
}

// hexDump returns data as hexdump -C does. Its first byte has this offset.
func hexDump(data string, offset int) string {
	var b strings.Builder
	for line := range strings.Lines(hex.Dump([]byte(data))) {
		fmt.Fprintf(&b, "%08x%s", offset, line[8:])
		offset += 16
	}
	return b.String()
}
