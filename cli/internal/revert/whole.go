package revert

import (
	"cmp"
	"slices"
)

// mayBelong reports whether a key outside the scope may belong to objects in it.
func (p *planner) mayBelong(key string, existsNow bool) bool {
	at := p.roots.parsePath(key)
	isCandidate := at != (path{}) && at.resource != "pods" && p.roots.neverReverted(key) == "" &&
		len(p.outside) < MaxSteps
	return isCandidate && (!existsNow || p.scope.Namespace != "")
}

// addBelongings adds the steps outside the scope without which it would not be whole: the objects of a namespace's
// releases of Helm, and what was deleted with an owner or a definition that comes back.
func (p *planner) addBelongings() {
	returns := map[string]bool{} // keys and UIDs
	ownerReturns := func(o ownerReference) bool { return returns[o.UID] }
	for seen := -1; seen < len(p.steps); {
		for _, s := range p.steps[max(seen, 0):] {
			if s.Action == Create && s.then.Metadata.UID != "" {
				returns[s.Key], returns[s.then.Metadata.UID] = true, true
			}
		}
		seen = len(p.steps)
		for _, s := range p.outside {
			v := cmp.Or(s.then, s.now)
			isOwned := slices.ContainsFunc(v.Metadata.OwnerReferences, ownerReturns)
			follows := s.now == nil && (isOwned || returns[s.path.definitionKey()])
			isReleased := p.scope.Namespace != "" && v.release().namespace == p.scope.Namespace
			if (follows || isReleased) && p.byKey[s.Key] == nil {
				p.insert(s)
			}
		}
	}
}

// keepReplacements deletes no object beside one that is refused, since that may need the newer object, or have been
// replaced by it. Helm's records then stay, too, so that helm rollback still works.
func (p *planner) keepReplacements() {
	refused := map[string]string{} // by namespace
	for _, s := range p.steps {
		if s.isRefused && s.path != (path{}) {
			refused[s.path.namespace], refused[""] = s.Key, s.Key
			refused[cmp.Or(s.then, s.now).release().namespace] = s.Key
		}
	}
	for _, s := range p.steps {
		removes := s.Action == Delete && !s.order.isFollowed || s.Action == Change && s.path.isRecord()
		if key := refused[s.path.namespace]; key != "" && removes && s.now.isKubernetes() {
			s.leave("it is kept, since " + p.roots.objectName(key) +
				" is not reverted and may need it; use kubectl or Helm")
		}
	}
}
