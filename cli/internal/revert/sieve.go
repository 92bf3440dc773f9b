package revert

import (
	"context"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Period is a part of history.
type Period struct {
	// Before has the keys just before the first change. Only those that change are read.
	Before State
	// Each calls fn for each change in the range of the scope, the oldest first, with its time in Unix ms. A deletion
	// has version 0.
	Each func(fn func(kv *mvccpb.KeyValue, at int64) error) error
}

// sieve passes on the changes that a person may have made. If its scope is one key, it passes on all that change it.
type sieve struct {
	scope  Scope
	before State
	pass   func(*change)

	versions map[string]*version // the newest of each key that has changed and exists
	// pending has the changes that wait until the earlier versions in unknown are read, all at once.
	pending []*change
	unknown map[string]*change
}

func newSieve(scope Scope, before State, pass func(*change)) *sieve {
	return &sieve{
		scope: scope, before: before, pass: pass, versions: map[string]*version{}, unknown: map[string]*change{},
	}
}

// add takes the next change. The caller must call flush after the last one.
func (s *sieve) add(ctx context.Context, kv *mvccpb.KeyValue, at int64) error {
	key := string(kv.Key)
	c := &change{key: key, path: parsePath(key), rev: kv.ModRevision, time: at, before: s.versions[key]}
	if !s.scope.IsOneKey() && (neverReverted(key) != "" || c.staysControlled(kv.Value)) {
		return nil
	}
	delete(s.versions, key)
	if kv.Version > 0 {
		c.after = readVersion(kv)
		s.versions[key] = c.after
	}
	if c.before == nil && kv.Version != 1 && isRegistry(key) {
		s.unknown[key] = c
	}
	if !c.isEmpty() {
		s.pending = append(s.pending, c)
	}
	if len(s.pending) < keysPerRead {
		return nil
	}
	return s.flush(ctx)
}

func (s *sieve) flush(ctx context.Context) error {
	err := s.before.EachValue(ctx, slices.Sorted(maps.Keys(s.unknown)), func(kv *mvccpb.KeyValue) error {
		s.unknown[string(kv.Key)].before = readVersion(kv)
		return nil
	})
	if err != nil {
		return err
	}
	for _, c := range slices.DeleteFunc(s.pending, (*change).isEmpty) {
		c.writer = c.findWriter()
		mayBeInRun := c.object().release() != release{} || c.object().Metadata.Annotations.Hook != ""
		isNoise := c.isAutomatic() || c.isHeartbeat() && !mayBeInRun
		if s.scope.IsOneKey() || c.path.isRecord() || !isNoise {
			s.pass(c)
		}
	}
	s.pending = nil
	clear(s.unknown)
	return nil
}
