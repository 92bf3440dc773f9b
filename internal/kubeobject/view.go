package kubeobject

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// secretStart begins a Secret in protobuf, even if the rest is damaged.
const secretStart = protobufPrefix + "\n\x0c\n\x02v1\x12\x06Secret"

// IsStored reports whether kube-apiserver has written a value, below whichever prefix. A manifest that somebody has
// stored as JSON has no uid.
func IsStored(value []byte) bool {
	return Read(value) != nil && (bytes.HasPrefix(value, []byte("k8s")) || bytes.Contains(value, []byte(`"uid":`)))
}

// IsStoredAt reports whether key is the place where kube-apiserver keeps this value, below whichever prefix.
//
// Applications also write JSON with apiVersion and kind, and keep copies of objects. An object of kube-apiserver
// differs from these: its key ends with its name, and it has a uid but no resourceVersion.
func IsStoredAt(key string, value []byte) bool {
	if !IsStored(value) {
		return false
	}
	if bytes.HasPrefix(value, []byte("k8s")) { // protobuf, or encrypted
		return true
	}

	var object struct {
		Metadata struct{ Name, UID, ResourceVersion string }
	}
	if json.Unmarshal(value, &object) != nil {
		return false
	}
	m := object.Metadata
	return m.UID != "" && m.ResourceVersion == "" && strings.HasSuffix(key, "/"+m.Name)
}

// IsSecret reports whether a key or its value is that of a Secret.
func IsSecret(key string, value []byte) bool {
	if strings.HasPrefix(key, "/registry/secrets/") || bytes.HasPrefix(value, []byte(secretStart)) {
		return true
	}
	object := Read(value)
	return object != nil && object.Kind == "Secret"
}

// View says which parts of an object people see.
type View struct {
	// Managed keeps metadata.managedFields.
	Managed bool
	// Mask, if set, returns the text that replaces a value of a Secret.
	Mask func(value any) string
}

// JSON is the function JSON for a view.
func (v View) JSON(value []byte) (text []byte, complete bool, err error) {
	var d decoder
	object, err := d.object(value)
	if err != nil {
		return nil, false, err
	}
	metadata := child(object, "metadata")
	if !v.Managed {
		delete(metadata, "managedFields")
	}
	if v.Mask != nil {
		v.mask(metadata, "annotations") // kubectl apply keeps a copy there
		for name := range object {
			if !slices.Contains([]string{"apiVersion", "kind", "metadata", "type", "immutable"}, name) {
				v.mask(object, name)
			}
		}
	}
	text, err = encode(object)
	return text, !d.incomplete, err
}

// mask leaves only the names in a field that is an object, and nothing of any other field.
func (v View) mask(object map[string]any, name string) {
	switch field := object[name].(type) {
	case nil:
	case map[string]any:
		for name, value := range field {
			field[name] = v.Mask(value)
		}
	default:
		object[name] = v.Mask(field)
	}
}

// child returns the object at a path of names; nil if there is none.
func child(object map[string]any, path ...string) map[string]any {
	for _, name := range path {
		object, _ = object[name].(map[string]any)
	}
	return object
}
