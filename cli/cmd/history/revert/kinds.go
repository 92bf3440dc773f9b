package revert

import (
	"cmp"
	"context"
	_ "embed"
	"slices"
	"strings"
	"sync"
)

//go:embed kinds.txt
var kindsText string

// kind is a row of kinds.txt.
type kind struct {
	isNamespaced  bool
	names, fields []string
}

// builtIn returns the kinds by their folders.
var builtIn = sync.OnceValue(func() map[string]kind {
	kinds := map[string]kind{}
	for line := range strings.Lines(strings.ReplaceAll(kindsText, "\n\t", " ")) {
		if words := strings.Fields(line); words[0] != "#" {
			kinds[words[0]] = kind{words[1] == "namespaced", append(strings.Split(words[2], ","), words[0]), words[3:]}
		}
	}
	return kinds
})

// allows reports whether a field of a living object may be changed back.
func (p path) allows(field string) bool {
	if p.definitionKey() != "" {
		return field != "uid" && field != "apiVersion" // checkDefinition decides on the others
	}
	parent, _, _ := strings.Cut(field, ".")
	fields := builtIn()[p.resource].fields
	return field == "metadata.labels" || slices.Contains(fields, field) || slices.Contains(fields, parent)
}

func (k kind) isCalled(word string) bool {
	return slices.Contains(k.names, word) || slices.Contains(k.names, strings.TrimSuffix(word, "s"))
}

// HasBuiltInKind reports whether a name such as deployment/web may be that of an object whose kind needs no definition.
func HasBuiltInKind(object string) bool {
	word, _, _ := strings.Cut(strings.ToLower(object), "/")
	word, _, _ = strings.Cut(word, ".")
	for _, k := range builtIn() {
		if k.isCalled(word) {
			return true
		}
	}
	return false
}

// ObjectKey returns the key of an object that is named as for kubectl, such as deployment/web or deploy.apps/web. It
// returns "" if the kind is neither built in nor defined in the cluster.
func ObjectKey(ctx context.Context, now State, root, object, namespace string) (key string, err error) {
	word, name, _ := strings.Cut(object, "/")
	if word == "" || name == "" || strings.Contains(name, "/") {
		return "", nil
	}
	word, group, _ := strings.Cut(strings.ToLower(word), ".")
	try := func(folder string, k kind) {
		if k.isNamespaced {
			folder += "/" + cmp.Or(namespace, "default")
		}
		if k.isCalled(word) {
			key = cmp.Or(key, root+folder+"/"+name)
		}
	}
	if !strings.Contains(group, ".") || strings.HasSuffix(group, ".k8s.io") {
		for folder, k := range builtIn() {
			try(folder, k)
		}
	}
	if key != "" {
		return key, nil
	}
	err = eachVersion(ctx, now, root, definitions, func(_ string, v *version) bool {
		names := v.Spec.Names
		if strings.HasPrefix(v.Spec.Group, group) {
			all := append(names.ShortNames, names.Plural, names.Singular)
			try(v.Spec.Group+"/"+names.Plural, kind{isNamespaced: v.Spec.Scope == "Namespaced", names: all})
		}
		return key == ""
	})
	return key, err
}

// objectName returns a key as kubectl names its object. It returns other keys as they are.
func (r Roots) objectName(key string) string {
	at := r.parsePath(key)
	if at == (path{}) {
		return key
	}
	word := at.resource[strings.Index(at.resource, "/")+1:]
	if k, known := builtIn()[at.resource]; known {
		word = k.names[0]
	}
	return strings.TrimSuffix(word+"/"+at.name+" -n "+at.namespace, " -n ")
}
