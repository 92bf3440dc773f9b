package sqlstore

import (
	"sync"
	"sync/atomic"
	"time"
)

// memState is all that the store has of its data in memory.
type memState struct {
	cache *rowCache

	// current is the newest published revision. floor is the compaction floor, -1 if the store was
	// never compacted. Invariant: both only grow, and change only under mu.
	current atomic.Int64
	floor   atomic.Int64
	applied atomic.Uint64 // raft index of the published state; changes only under mu

	// mu guards the fields below. It is held only for short steps in memory, never while
	// the disk is used.
	mu          sync.RWMutex
	index       *keyIndex
	tail        tail
	flushBuffer flushBuffer
	holds       map[*hold]struct{}
}

// flushBuffer has what the next flush must write besides the commits of the tail: the newest value
// of each record that has changed since the last flush. memState.mu guards it.
type flushBuffer struct {
	records     map[recordKey][]byte // nil: the record is deleted
	recordBytes int64                // bytes of all record changes that are not in SQLite
	// oldestChange is when the oldest change that is not in SQLite was published, of a key or a
	// record; zero if there is none. Deferred changes do not count.
	oldestChange time.Time
	deferred     deferral
}

type recordKey struct{ kind, name string }

func (k recordKey) size() int64 { return int64(len(k.kind) + len(k.name)) }

// pendingLocked returns how many bytes are not in SQLite yet.
func (m *memState) pendingLocked() int64 { return m.tail.pending + m.flushBuffer.recordBytes }

func (m *memState) checkFloor(from int64) error {
	if from < m.floor.Load() {
		return ErrCompacted
	}
	return nil
}

// rowInMemory returns a row from the tail or the row cache, or nil if neither has it.
func (m *memState) rowInMemory(id ID) *Row {
	m.mu.RLock()
	row := m.tail.row(id)
	m.mu.RUnlock()
	if row != nil {
		return row
	}
	return m.cache.get(id)
}

// tailChange returns a change without PreviousSize, or nil if the tail does not have it.
func (m *memState) tailChange(want rowRequest) *Change {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c := m.tail.commit(want.id.Rev())
	if c == nil {
		return nil
	}
	row := m.tail.row(want.id)
	if row == nil { // a tombstone of a large commit
		row = &Row{ID: want.id, Key: want.key}
	}
	return &Change{Row: *row, Time: c.Time, Size: int64(len(row.Value)), PreviousSize: -1}
}

// hasVersion reports whether the row is in the key index, which means that no compaction has
// removed it.
func (m *memState) hasVersion(r *Row) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.index.get(r.Key).ids.before(r.ID+1).id() == r.ID
}
