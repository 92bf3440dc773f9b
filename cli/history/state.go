package history

import (
	"cmp"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/api/keyhistory"
	"limpet/internal/revtime"
	"limpet/sqlstore"
)

// keyRange is a range of keys in the form of etcd's requests: an empty end selects one key, and "\x00" all keys from
// key on.
type keyRange struct{ key, end string }

// prefixRange returns the range of the keys with a prefix.
func prefixRange(prefix string) keyRange {
	if prefix == "" {
		return keyRange{"\x00", "\x00"}
	}
	return keyRange{prefix, clientv3.GetPrefixRangeEnd(prefix)}
}

// keySource has the keys of one revision. Each call returns only as much as may be in memory at a time.
type keySource interface {
	// page returns the first keys of a range, in order, and whether there are more.
	page(ctx context.Context, r keyRange, withValues bool) (_ []*mvccpb.KeyValue, more bool, _ error)
	// values returns the first of the keys, at least one, with their values. A key that does not exist is nil.
	values(ctx context.Context, keys []string) ([]*mvccpb.KeyValue, error)
}

// state reads the keys of one revision, in bounded memory. It changes from the member to the backup when it meets a
// compaction.
type state struct {
	keyhistory.Moment
	// isForeign says that the keys are from the backup of another cluster. Its revisions cannot be compared with the
	// member's.
	isForeign bool

	h      *historyClient
	scope  keyRange
	source keySource
}

// stateAt returns the keys at a point in history. All keys that the caller will ask for must be in scope. The point
// "now" is always the member's.
func (h *historyClient) stateAt(ctx context.Context, point historyPoint, scope keyRange) (*state, error) {
	if h.onlyBackup() && point != (historyPoint{}) {
		return h.backupState(ctx, point, scope, nil)
	}
	m, err := h.resolve(ctx, point)
	if tooOld, ok := errors.AsType[*tooOldError](err); ok {
		return h.backupState(ctx, point, scope, tooOld)
	}
	if err != nil {
		return nil, err
	}
	if h.backupIsCloser(ctx, point, m) {
		return h.backupState(ctx, point, scope, nil)
	}
	return h.memberState(m, scope), nil
}

// backupIsCloser reports whether the member has found m for a time only because its clock was far behind, and it has
// compacted the right revision.
func (h *historyClient) backupIsCloser(ctx context.Context, point historyPoint, m keyhistory.Moment) bool {
	if m.Time == 0 || point.at.UnixMilli()-m.Time <= revtime.MaxSkewMs {
		return false
	}
	if _, err := h.resolve(ctx, historyPoint{rev: sqlstore.Initial}); err == nil {
		return false // nothing is compacted
	}
	b, err := h.openBackup(ctx)
	if err != nil {
		return false
	}
	other, err := b.find(ctx, point)
	return err == nil && other.Time-m.Time > revtime.MaxSkewMs
}

// stateAtRevision is stateAt without the time, so it needs only etcd's API. Revision 0 is the newest one.
func (h *historyClient) stateAtRevision(ctx context.Context, rev int64, scope keyRange) (*state, error) {
	if h.onlyBackup() {
		return h.backupState(ctx, historyPoint{rev: rev}, scope, nil)
	}
	return h.memberState(keyhistory.Moment{Revision: rev}, scope), nil
}

// memberState returns the keys at a revision without asking for it. Revision 0 is the one at the first read.
func (h *historyClient) memberState(m keyhistory.Moment, scope keyRange) *state {
	s := &state{Moment: m, h: h, scope: scope}
	s.source = memberKeys{h, &s.Revision}
	return s
}

// ask calls question, which uses s.source. If the member has compacted the revision, it asks the backup.
func (s *state) ask(ctx context.Context, question func() error) error {
	err := question()
	if _, isMember := s.source.(memberKeys); err == nil || !isMember {
		return err
	}
	err = s.h.explainReadError(ctx, s.Revision, err)
	tooOld, ok := errors.AsType[*tooOldError](err)
	if !ok || s.h.onlyBackup() { // that backup may be another cluster's
		return err
	}
	old, err := s.h.backupState(ctx, historyPoint{rev: s.Revision}, s.scope, tooOld)
	if err != nil {
		return err
	}
	s.source = old.source
	if err := question(); err != nil {
		return withBackupError(tooOld, err)
	}
	return nil
}

// eachKey calls fn for the keys of a range, in order.
func (s *state) eachKey(ctx context.Context, r keyRange, withValues bool, fn func(*mvccpb.KeyValue) error) error {
	keys := keyIterator{state: s, rest: r, withValues: withValues}
	for {
		kv, err := keys.peek(ctx)
		if kv == nil || err != nil {
			return err
		}
		if err := fn(keys.take()); err != nil {
			return err
		}
	}
}

// EachValue calls fn for those of the keys that exist, in the given order. With a backup, one call for many keys is
// much faster than a call for each.
func (s *state) EachValue(ctx context.Context, keys []string, fn func(*mvccpb.KeyValue) error) error {
	values := valueIterator{state: s, rest: keys}
	for range keys {
		kv, err := values.next(ctx)
		if kv != nil {
			err = fn(kv)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keyIterator reads the keys of a range in order, a page at a time.
type keyIterator struct {
	state      *state
	rest       keyRange
	withValues bool
	page       []*mvccpb.KeyValue
	isLastPage bool
}

// peek returns the current key, or nil after the last one.
func (it *keyIterator) peek(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(it.page) == 0 && !it.isLastPage {
		var more bool
		err := it.state.ask(ctx, func() (err error) {
			it.page, more, err = it.state.source.page(ctx, it.rest, it.withValues)
			return err
		})
		if err != nil {
			return nil, err
		}
		it.isLastPage = !more || len(it.page) == 0
		if !it.isLastPage {
			it.rest.key = string(it.page[len(it.page)-1].Key) + "\x00"
		}
	}
	if len(it.page) == 0 {
		return nil, nil
	}
	return it.page[0], nil
}

// take returns the key that peek has returned, and moves on.
func (it *keyIterator) take() *mvccpb.KeyValue { return takeFirst(&it.page) }

// takeFirst removes the first key from a page, so that its value can be collected.
func takeFirst(page *[]*mvccpb.KeyValue) *mvccpb.KeyValue {
	kv := (*page)[0]
	(*page)[0] = nil
	*page = (*page)[1:]
	return kv
}

// valueIterator reads the values of a list of keys.
type valueIterator struct {
	state *state
	rest  []string
	page  []*mvccpb.KeyValue
}

// next returns the next key of the list; nil if that does not exist.
func (it *valueIterator) next(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(it.page) == 0 {
		err := it.state.ask(ctx, func() (err error) {
			it.page, err = it.state.source.values(ctx, it.rest)
			return err
		})
		if err != nil {
			return nil, err
		}
		it.rest = it.rest[len(it.page):]
	}
	return takeFirst(&it.page), nil
}

// How many keys are read from a member at once. A value may have a megabyte or more. For each page, the member counts
// the rest of the range, so small pages are slow in a large store.
const (
	keysPerPage   = 5000
	valuesPerPage = 64
)

// memberKeys is the keySource of a member's history.
type memberKeys struct {
	h   *historyClient
	rev *int64 // if it is 0, the first read sets it
}

func (m memberKeys) page(ctx context.Context, r keyRange, withValues bool) ([]*mvccpb.KeyValue, bool, error) {
	options := []clientv3.OpOption{clientv3.WithRange(r.end), clientv3.WithRev(*m.rev)}
	if withValues {
		options = append(options, clientv3.WithLimit(valuesPerPage))
	} else {
		options = append(options, clientv3.WithLimit(keysPerPage), clientv3.WithKeysOnly())
	}
	resp, err := m.h.readRange(ctx, r.key, options...)
	if err != nil {
		return nil, false, err
	}
	*m.rev = cmp.Or(*m.rev, resp.Header.Revision)
	return resp.Kvs, resp.More, nil
}

func (m memberKeys) values(ctx context.Context, keys []string) ([]*mvccpb.KeyValue, error) {
	found, _, err := m.page(ctx, keyRange{key: keys[0]}, true)
	if len(found) == 0 {
		found = append(found, nil)
	}
	return found, err
}
