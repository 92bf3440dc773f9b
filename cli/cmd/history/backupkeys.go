package history

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"limpet/api/keyhistory"
	"limpet/backup"
	"limpet/internal/memory"
	"limpet/raftfsm/txn"
	"limpet/sqlstore"
)

// valueBytes returns how many bytes of values are read from a backup at once. The backup is in the order of time, and
// the output in that of keys. So each such batch may have to read all objects again.
func valueBytes() int64 { return min(memory.Limit()/8, 16<<20) }

// objectCacheBytes returns how much of a backup stays in memory, for a command that reads the same objects again.
func objectCacheBytes() int64 { return min(memory.Limit()/8, 64<<20) }

func (r keyRange) span() sqlstore.Span {
	end, single := sqlstore.End([]byte(r.key), []byte(r.end))
	return sqlstore.Span{Key: r.key, End: end, Single: single}
}

// backupState returns the keys at a point in the backup. Here the zero point is its newest revision. tooOld says why
// the member cannot answer; it is nil if the member was not asked.
func (h *historyClient) backupState(
	ctx context.Context, point historyPoint, scope keyRange, tooOld *tooOldError,
) (_ *state, err error) {
	defer func() {
		if err != nil && tooOld != nil {
			err = withBackupError(tooOld, err)
		}
	}()
	b, err := h.openBackup(ctx)
	if err != nil {
		return nil, err
	}
	m, err := b.find(ctx, point)
	if err != nil {
		return nil, err
	}
	if ranges := b.Summary().Ranges; point.rev == 0 && m.Revision == ranges[len(ranges)-1].To {
		end := fmt.Sprintf("the backup ends with revision %d of %s", m.Revision, timeText(m.Time))
		switch {
		case tooOld != nil && tooOld.isAfter(m.Revision):
			return nil, fmt.Errorf("%s; see limpet backup status", end)
		case tooOld != nil:
		case !h.needsNoMember && !b.isForeign && h.hasLaterRevision(ctx, point, m.Revision):
			return nil, fmt.Errorf("%s, and keys were changed between that revision and the requested time; "+
				"give --rev %d if you mean that state, or omit --place and --cluster", end, m.Revision)
		case m.Revision >= b.Summary().Newest: // otherwise findBackup has named the missing object
			h.note("%s", end)
		}
	}
	source := &backupKeys{backup: b, rev: m.Revision, scope: scope}
	return &state{Moment: m, isForeign: b.isForeign, h: h, scope: scope, source: source}, nil
}

// isAfter reports whether the compacted point may be a later revision than rev.
func (e *tooOldError) isAfter(rev int64) bool { return rev+1 < e.oldest }

// hasLaterRevision reports whether the member knows that a time may stand for a later revision than rev.
func (h *historyClient) hasLaterRevision(ctx context.Context, point historyPoint, rev int64) bool {
	if point.at.IsZero() {
		return false
	}
	m, err := h.resolve(ctx, point)
	if tooOld, ok := errors.AsType[*tooOldError](err); ok {
		return tooOld.isAfter(rev)
	}
	return err == nil && m.Revision > rev
}

func (b *pastBackup) find(ctx context.Context, point historyPoint) (m keyhistory.Moment, _ error) {
	err := b.read(func() (err error) {
		m.Revision, m.Time, err = b.Find(ctx, backup.Target{Revision: point.rev, Time: point.at})
		return err
	})
	return m, err
}

// backupKeys is the keySource of a backup.
type backupKeys struct {
	backup *pastBackup
	rev    int64
	scope  keyRange
	index  *backup.PastKeys // of the scope; nil until it is needed
}

func (b *backupKeys) readIndex(ctx context.Context) error {
	if b.index != nil {
		return nil
	}
	return b.backup.read(func() error {
		index, err := b.backup.KeysAt(ctx, b.rev, b.scope.span())
		if err == nil {
			b.index = index
		}
		return err
	})
}

func (b *backupKeys) page(ctx context.Context, r keyRange, withValues bool) ([]*mvccpb.KeyValue, bool, error) {
	if err := b.readIndex(ctx); err != nil {
		return nil, false, err
	}
	var page []*mvccpb.KeyValue
	var keys []string
	span, room := r.span(), valueBytes()
	b.index.Ascend(r.key, func(row *sqlstore.Row, size int64) bool {
		if !span.Contains(row.Key) {
			return false
		}
		if !withValues {
			page = append(page, keyValueOf(row))
			return len(page) < keysPerPage
		}
		keys = append(keys, row.Key)
		room -= size + int64(len(row.Key)) + sqlstore.RowOverhead
		return room > 0
	})
	if len(keys) == 0 {
		return page, len(page) == keysPerPage, nil
	}
	page, err := b.values(ctx, keys)
	return page, room <= 0 && !span.Single, err
}

func (b *backupKeys) values(ctx context.Context, keys []string) (page []*mvccpb.KeyValue, _ error) {
	if err := b.readIndex(ctx); err != nil {
		return nil, err
	}
	err := b.backup.read(func() error {
		rows, err := b.index.Values(ctx, keys, valueBytes())
		for _, row := range rows {
			page = append(page, keyValueOf(row))
		}
		return err
	})
	return page, err
}

// keyValueOf returns nil for nil.
func keyValueOf(row *sqlstore.Row) *mvccpb.KeyValue {
	if row == nil {
		return nil
	}
	return txn.KeyValue(row)
}
