package revert

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"limpet/internal/kubeobject"
	"limpet/internal/lazy"
)

// change is one write or deletion of a key.
type change struct {
	key           string
	path          path
	roots         Roots    // those that were found up to this change
	rev, time     int64    // time is in Unix ms
	before, after *version // nil: the key does not exist; before is also nil if it is not known
	writer        string   // the program; empty if it is not known
	mark          string   // the ID in the mark of a revert; empty if the revision has none
}

// The names of programs in managedFields.
var (
	partOfKubernetes = lazy.Regexp(`^(kube-|kubelet$|k3s|rke2|deploy@|cloud-controller-manager$|` +
		`clusterrole-aggregation-controller$|api-priority-and-fairness-)`)
	usedByPeople = lazy.Regexp(`^(kubectl|helm$|$)`)
)

func (c *change) root() string { return c.roots.of(c.key) }

// program returns the writer, or "" if that is a tool for people or not known.
func (c *change) program() string {
	if usedByPeople().MatchString(c.writer) {
		return ""
	}
	return c.writer
}

// object returns the newest version that is known.
func (c *change) object() *version { return cmp.Or(c.after, c.before, &version{object: noObject}) }

// isDeletion is also true for the write with which the deletion of an object with finalizers begins.
func (c *change) isDeletion() bool { return c.after == nil || c.after.isBeingDeleted() }

// isEmpty reports whether only a status or a key of encryption has changed, or a deletion goes on.
func (c *change) isEmpty() bool {
	if c.isDeletion() || c.before == nil {
		return c.before.isBeingDeleted()
	}
	return c.before.content == c.after.content || !c.before.sharesKeyWith(c.after) && !c.after.sharesKeyWith(c.before)
}

// findWriter returns the program by which the change is grouped with others.
func (c *change) findWriter() string {
	if c.isDeletion() && c.object().Metadata.Annotations.Hook != "" {
		return "helm"
	}
	if c.isDeletion() {
		return ""
	}

	write := kubeobject.Write{After: c.after.written, IsCreation: c.before == nil, UnixMilli: c.time}
	if c.before != nil {
		write.Before = c.before.written
	}
	return write.LikelyManager()
}

// isHeartbeat reports whether a program has written the object again after a short time.
func (c *change) isHeartbeat() bool {
	isRecent := func(m manager) bool {
		at, _ := time.Parse(time.RFC3339, m.Time)
		return m.Manager == c.writer && m.Subresource != "status" && time.UnixMilli(c.time).Sub(at) <= heartbeatGap
	}
	return c.program() != "" && c.before != nil && slices.ContainsFunc(c.before.Metadata.ManagedFields, isRecent)
}

// controlledResources are never listed if they have a controller.
var controlledResources = []string{"pods", "replicasets", "controllerrevisions", "jobs", "endpointslices"}

// staysControlled reports whether the new value of such an object still names its controller. Most writes are of
// this kind, and need not be decoded.
func (c *change) staysControlled(value []byte) bool {
	isNamed := func(o ownerReference) bool { return o.Controller && bytes.Contains(value, []byte(o.UID)) }
	return slices.Contains(controlledResources, c.path.resource) &&
		slices.ContainsFunc(c.object().Metadata.OwnerReferences, isNamed)
}

// isAutomatic reports whether Kubernetes or an operator has made the change by itself.
func (c *change) isAutomatic() bool {
	v, isProgram := c.object(), c.program() != ""
	isOperator := isProgram && v.hasController()
	if isOperator || partOfKubernetes().MatchString(c.writer) || v.lease != 0 || v.Metadata.Labels.Automanaged != "" {
		return true
	}
	if slices.Contains(controlledResources, c.path.resource) {
		return v.hasController()
	}
	switch c.path.resource {
	case endpoints:
		return slices.ContainsFunc(v.Metadata.ManagedFields, manager.isKubernetes)
	case "serviceaccounts":
		isBuiltIn := c.path.name == "default" || c.path.namespace == "kube-system"
		return isBuiltIn && c.before == nil && c.writer == ""
	case volumes:
		return v.Spec.PersistentVolumeReclaimPolicy == "Delete" && (c.isDeletion() || isProgram)
	}
	return slices.Contains([]string{"certificatesigningrequests", "volumeattachments", "csinodes"}, c.path.resource)
}

func (m manager) isKubernetes() bool { return partOfKubernetes().MatchString(m.Manager) }
