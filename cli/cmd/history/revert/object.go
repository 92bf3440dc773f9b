package revert

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"limpet/internal/kubeobject"
	"limpet/internal/lazy"
	"limpet/internal/shell"
)

// The folders of some resources. SpecialDefaultResourcePrefixes in Kubernetes has those that differ from their names.
const (
	namespaces  = "namespaces"
	definitions = "apiextensions.k8s.io/customresourcedefinitions"
	services    = "services/specs"
	endpoints   = "services/endpoints"
	addresses   = "ipaddresses"
	claims      = "persistentvolumeclaims"
	volumes     = "persistentvolumes"
	nodes       = "minions"
)

// path has the parts of a key of Kubernetes. It is zero for other keys.
type path struct{ root, resource, namespace, name string }

// parsePath parses ROOT/RESOURCE/[NAMESPACE/]NAME. RESOURCE has two parts for Services and Endpoints, and where
// it begins with a group. Groups of custom resources have a dot, and no name has a slash.
func (r Roots) parsePath(key string) path {
	root := r.of(key)
	parts := strings.Split(key[len(root):], "/")
	if len(parts) > 1 && (parts[0] == "services" || strings.Contains(parts[0], ".")) {
		parts = slices.Replace(parts, 0, 2, parts[0]+"/"+parts[1])
	}
	switch {
	case root != "" && len(parts) == 2:
		return path{root: root, resource: parts[0], name: parts[1]}
	case root != "" && len(parts) == 3:
		return path{root, parts[0], parts[1], parts[2]}
	}
	return path{}
}

func (p path) namespaceKey() string { return p.root + namespaces + "/" + p.namespace }

// serviceKey returns the key of the Service with the same name.
func (p path) serviceKey() string { return p.root + services + "/" + p.namespace + "/" + p.name }

// definitionKey returns the key of the definition of a custom resource, or "" for other resources.
func (p path) definitionKey() string {
	group, plural, _ := strings.Cut(p.resource, "/")
	if _, isBuiltIn := builtIn()[p.resource]; isBuiltIn || !strings.Contains(group, ".") {
		return ""
	}
	return p.root + definitions + "/" + plural + "." + group
}

// version has what the rules need of one version of a key.
type version struct {
	createRevision, modRevision, lease int64
	size                               int
	// content is a hash of the value. For an object, it omits what Kubernetes maintains: see contentOf.
	content contentHash
	// object is empty unless the value is a readable object of Kubernetes.
	*object
	// written shows who has written the object; nil unless it is readable.
	written    *kubeobject.Object
	encryption string // names the key with which kube-apiserver has encrypted the value; else empty
	isUnknown  bool   // it is an object, but neither encrypted nor readable
	// comparesVersions is true for a definition with a rule on how its objects may change.
	comparesVersions bool
	relatesFields    bool // it is a definition with a rule that may be about several fields
	// needs has the keys that the Pods of a workload refer to, and whether they cannot start without.
	needs map[string]bool
}

type contentHash [sha256.Size]byte

// object has the fields of all kinds that the rules read.
type object struct {
	APIVersion, Kind string
	Metadata         struct {
		UID, DeletionTimestamp string
		CreationTimestamp      string
		Generation             int64
		Finalizers             []string
		OwnerReferences        []ownerReference
		ManagedFields          []manager
		Labels                 struct {
			Status      string // of a record of Helm
			Automanaged string `json:"kube-aggregator.kubernetes.io/automanaged"`
		}
		Annotations struct {
			ReleaseName      string `json:"meta.helm.sh/release-name"`
			ReleaseNamespace string `json:"meta.helm.sh/release-namespace"`
			Hook             string `json:"helm.sh/hook"`
		}
	}
	Immutable bool // ConfigMap, Secret
	Spec      struct {
		RestartPolicy                 string                      // Pod
		Selector                      map[string]any              // Service
		ClusterIPs                    []string                    // Service
		Ports                         []struct{ NodePort int }    // Service
		HealthCheckNodePort           int                         // Service
		VolumeName                    string                      // PersistentVolumeClaim
		PersistentVolumeReclaimPolicy string                      // PersistentVolume
		ClaimRef                      struct{ UID string }        // PersistentVolume
		Type                          string                      // Service
		PodCIDR                       string                      // Node
		Replicas                      int                         // workloads
		UpdateStrategy                struct{ Type string }       // StatefulSet, DaemonSet
		ScaleTargetRef                struct{ Kind, Name string } // HorizontalPodAutoscaler

		PersistentVolumeClaimRetentionPolicy struct{ WhenScaled string } // StatefulSet, as are the next two
		Ordinals                             struct{ Start int }
		VolumeClaimTemplates                 []struct{ Metadata struct{ Name string } }

		Group, Scope string // CustomResourceDefinition, as is Names
		Names        struct {
			Plural, Singular string
			ShortNames       []string
		}
	}
	Status *struct {
		Phase          string
		Replicas       int
		Conditions     []condition
		StoredVersions []string // CustomResourceDefinition
	}
}

type condition struct{ Type, Status string }

type manager struct{ Manager, Time, Subresource string }

type ownerReference struct {
	APIVersion, Kind, Name, UID string
	Controller                  bool
}

// noObject stands for every value that is not an object. It is never written.
var noObject = new(object)

// encryptionPrefix matches the provider, its version and the name of its key. That name may have colons, as in k3s.
// So the match may also have the first bytes of the encrypted data.
var encryptionPrefix = lazy.Regexp(`^k8s:enc:[ -~]+:`)

var schemaRule = lazy.Regexp(`"(x-kubernetes-validations|oneOf|not)":`)

// sharesKeyWith reports whether v is encrypted with the key of other, or neither is encrypted.
func (v *version) sharesKeyWith(other *version) bool {
	return strings.HasPrefix(v.encryption, other.encryption) && (v.encryption == "") == (other.encryption == "")
}

// readVersion returns nil if kv is nil.
func (r Roots) readVersion(kv *mvccpb.KeyValue) *version {
	if kv == nil {
		return nil
	}
	v := &version{modRevision: kv.ModRevision, lease: kv.Lease, size: len(kv.Value), object: noObject}
	v.createRevision = kv.CreateRevision
	content := kv.Value
	if at := r.parsePath(string(kv.Key)); at != (path{}) {
		v.encryption = string(encryptionPrefix().Find(kv.Value))
		if text, _, err := kubeobject.JSON(kv.Value); err == nil {
			v.object = new(object)
			v.written = kubeobject.Read(kv.Value)
			// A custom resource may have one of these fields with another type. Unmarshal then skips only that.
			_ = json.Unmarshal(text, v.object)
			tree := contentOf(text)
			content = treeText(tree)
			if slices.Contains(workloads, at.resource) {
				v.findNeeds(at, tree["spec"])
			}
			v.comparesVersions = bytes.Contains(text, []byte("oldSelf"))
			v.relatesFields = at.resource == definitions && schemaRule().Match(text)
		}
		v.isUnknown = !v.isObject() && v.encryption == "" && r.isBinaryObject(at, kv.Value)
	}
	v.content = sha256.Sum256(content)
	return v
}

// isBinaryObject reports whether a value begins as kube-apiserver's protobuf or CBOR does, or is binary and has the key
// of an object in a cluster. Other binary values belong to an application.
func (r Roots) isBinaryObject(at path, value []byte) bool {
	if bytes.HasPrefix(value, []byte("k8s\x00")) || bytes.HasPrefix(value, []byte("\xd9\xd9\xf7")) {
		return true
	}
	_, isBuiltIn := builtIn()[at.resource]
	isResource := isBuiltIn || at.definitionKey() != ""
	return isResource && slices.Contains(r, at.root) && !shell.IsText(value)
}

func (v *version) isObject() bool { return v != nil && v.object != noObject }

func (v *version) isKubernetes() bool {
	return v != nil && (v.isObject() || v.encryption != "" || v.isUnknown)
}

// IsKubernetes reports whether the rules for Kubernetes apply to a key with this value.
func (r Roots) IsKubernetes(kv *mvccpb.KeyValue) bool {
	return r.readVersion(kv).isKubernetes()
}

// hash returns the content, which is zero for a key that does not exist.
func (v *version) hash() contentHash { return cmp.Or(v, &version{}).content }

func (v *version) storedVersions() []string {
	if v.Status == nil {
		return nil
	}
	return v.Status.StoredVersions
}

func (v *version) isBeingDeleted() bool { return v != nil && v.Metadata.DeletionTimestamp != "" }

func (v *version) hasController() bool {
	isController := func(o ownerReference) bool { return o.Controller }
	return v != nil && slices.ContainsFunc(v.Metadata.OwnerReferences, isController)
}

// contentOf returns an object without its status, its identity and what counts its changes. If two versions
// have the same content, there is nothing to revert.
func contentOf(text []byte) map[string]any {
	tree := parseTree(text)
	delete(tree, "status")
	metadata := child(tree, "metadata")
	for _, name := range []string{"uid", "creationTimestamp", "generation", "resourceVersion", "managedFields"} {
		delete(metadata, name)
	}
	delete(child(metadata, "annotations"), "deployment.kubernetes.io/revision")
	delete(child(metadata, "annotations"), "deprecated.daemonset.template.generation")
	delete(child(metadata, "annotations"), "kubectl.kubernetes.io/last-applied-configuration")
	if tree["aggregationRule"] != nil { // a controller writes the rules of such a ClusterRole
		delete(tree, "rules")
	}
	if tree["kind"] == "Node" { // these taints follow its status; people set out-of-service
		taints, _ := child(tree, "spec")["taints"].([]any)
		child(tree, "spec")["taints"] = slices.DeleteFunc(append([]any{}, taints...), func(taint any) bool {
			text := fmt.Sprint(taint)
			return strings.Contains(text, "key:node.kubernetes.io/") && !strings.Contains(text, "/out-of-service")
		})
	}
	owners, _ := metadata["ownerReferences"].([]any)
	for _, owner := range owners {
		if fields, ok := owner.(map[string]any); ok {
			delete(fields, "uid")
		}
	}
	return tree
}

// changedFields returns the fields in which the contents of two objects differ, with the names of kinds.txt.
func changedFields(then, now []byte) []string {
	earlier, current := fieldsOf(then), fieldsOf(now)
	all := maps.Clone(earlier)
	maps.Copy(all, current)
	isSame := func(name string) bool { return reflect.DeepEqual(earlier[name], current[name]) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), isSame)
}

func hashOfFields(value []byte, names []string) contentHash {
	fields := fieldsOf(value)
	maps.DeleteFunc(fields, func(name string, _ any) bool { return !slices.Contains(names, name) })
	return sha256.Sum256(treeText(fields))
}

// fieldsOf omits the marks of a deletion. value must be an object.
func fieldsOf(value []byte) map[string]any {
	text, _, _ := kubeobject.JSON(value)
	fields := contentOf(text)
	for _, parent := range []string{"metadata", "spec"} {
		for name, field := range child(fields, parent) {
			fields[parent+"."+name] = field
		}
		delete(fields, parent)
	}
	delete(fields, "metadata.deletionTimestamp")
	delete(fields, "metadata.deletionGracePeriodSeconds")
	return fields
}

// parseTree parses an object in JSON that kubeobject.JSON has accepted.
func parseTree(text []byte) (tree map[string]any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	_ = decoder.Decode(&tree) // it is valid
	return tree
}

// child returns the object in a field of tree. If there is none, it adds an empty one.
func child(tree map[string]any, name string) map[string]any {
	fields, _ := tree[name].(map[string]any)
	if fields == nil {
		fields = map[string]any{}
		tree[name] = fields
	}
	return fields
}

func treeText(tree map[string]any) []byte {
	text, _ := json.Marshal(tree) // a tree from parseTree has only values of JSON
	return text
}
