package kubeobject

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func message(parts ...[]byte) (out []byte) {
	for _, p := range parts {
		out = append(out, p...)
	}
	return out
}

func field(n protowire.Number, b []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), b)
}

func number(n protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(nil, n, protowire.VarintType), v)
}

func managedField(manager, operation, subresource string, seconds uint64) []byte {
	return field(17, message(field(1, []byte(manager)), field(2, []byte(operation)), field(3, []byte("v1")),
		field(4, message(number(1, seconds), number(2, 0))), field(6, []byte("FieldsV1")), field(7, field(1, []byte(`{"f:data":{}}`))), field(8, []byte(subresource))))
}

// storedObject returns an object as a kube-apiserver stores it in protobuf. test/e2e/kubernetes/kube tests values that
// Kubernetes' own code has made.
func storedObject(entries ...[]byte) []byte {
	meta := message(append([][]byte{field(1, []byte("name")), number(7, 3)}, entries...)...)
	object := message(field(1, meta), field(2, []byte("spec")))
	return message([]byte("k8s\x00"), field(1, message(field(1, []byte("v1")), field(2, []byte("ConfigMap")))), field(2, object), field(3, nil), field(4, nil))
}

// describe returns as text what Read finds in a value.
func describe(value []byte) string {
	o := Read(value)
	if o == nil {
		return "none"
	}
	if o.Encrypted != "" {
		return "encrypted by " + o.Encrypted
	}
	text := o.APIVersion + " " + o.Kind
	for _, e := range o.entries {
		text += strings.TrimSpace(fmt.Sprintf(", %s %s %d %s", e.Manager, e.Operation, e.Time.Unix(), e.Subresource))
	}
	return text
}

func TestRead(t *testing.T) {
	anna, kubelet := managedField("anna", "Apply", "", 20), managedField("kubelet", "Update", "status", 10)
	const inJSON = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"managedFields":[%s]},"spec":%s}` + "\n"
	const annaJSON = `{"manager":"anna","operation":"Apply","time":"1970-01-01T00:00:20Z","fieldsV1":{}}`
	for name, c := range map[string]struct {
		value []byte
		want  string
	}{
		"protobuf": {storedObject(anna, kubelet), "v1 ConfigMap, anna Apply 20, kubelet Update 10 status"},
		"no time":  {storedObject(field(17, field(1, []byte("x")))), "v1 ConfigMap, x  -62135596800"},
		"JSON":     {fmt.Appendf(nil, inJSON, annaJSON+`,{"manager":7}`, "{}"), "v1 ConfigMap, anna Apply 20"},

		"no managed fields":           {storedObject(), "v1 ConfigMap"},
		"replicas of another type":    {fmt.Appendf(nil, inJSON, "", `{"replicas":[1]}`), "v1 ConfigMap"},
		"JSON of another program":     {[]byte(`{"kind":"x"}`), "none"},
		"invalid JSON":                {[]byte(`{"apiVersion":"v1","kind":"ConfigMap"`), "none"},
		"encrypted":                   {[]byte("k8s:enc:aescbc:v1:key1:\x01\x02:"), "encrypted by aescbc"},
		"encrypted, cut":              {[]byte("k8s:enc:"), "none"},
		"empty":                       {nil, "none"},
		"a prefix":                    {[]byte("k8s\x00"), "none"},
		"text":                        {[]byte("hello"), "none"},
		"protobuf that was cut short": {storedObject(anna)[:30], "none"},
	} {
		if got := describe(c.value); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// FuzzRead checks that Read does not panic or hang, whatever the value is.
func FuzzRead(f *testing.F) {
	f.Add(storedObject(managedField("anna", "Apply", "", 20)))
	f.Add([]byte(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"managedFields":[{"time":"x"}]}}`))
	f.Add([]byte("k8s:enc:kms:v2:x"))
	f.Add([]byte(fmt.Sprint("k8s\x00", "\x0a\xff\xff\xff\xff\xff\xff\xff\xff\x7f")))
	f.Fuzz(func(t *testing.T, value []byte) {
		o := Read(value)
		if o == nil {
			return
		}
		if o.Kind == "" && o.Encrypted == "" {
			t.Errorf("Read(%q) returned an object without a kind", value)
		}
		Write{After: o}.LikelyManager()
		if got := (Write{Before: o, After: o}).Writer(); got != (Entry{}) {
			t.Errorf("%q has no new entry, but the writer %+v", value, got)
		}
	})
}

func TestEntriesAreBounded(t *testing.T) {
	nested := func(n protowire.Number, content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), content)
	}
	entries, list := []byte(nil), "{}"
	for range 2 * maxEntries {
		entries, list = append(entries, nested(metaManagedFields, nil)...), list+",{}"
	}
	for _, value := range []string{
		protobufPrefix + string(nested(unknownType, nested(typeKind, []byte("Pod")))) + string(nested(unknownRaw, nested(objectMeta, entries))),
		`{"apiVersion":"v1","kind":"Pod","metadata":{"managedFields":[` + list + `]}}`,
	} {
		if got := len(Read([]byte(value)).entries); got != maxEntries {
			t.Errorf("%.10q: got %d entries, want %d", value, got, maxEntries)
		}
	}
}
