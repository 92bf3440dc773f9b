package sqlstore

import (
	"cmp"
	"database/sql/driver"
	"slices"
	"sort"
)

// Change is one version of a key with more about it. Value is nil unless ChangesOptions.Values is
// set.
type Change struct {
	Row
	Time         int64 // clock of the member that proposed it, Unix ms; 0: unknown
	Size         int64 // bytes of the value
	PreviousSize int64 // bytes of the value that it replaced; -1 if there was none, or if it is compacted
}

// ChangesOptions say which changes View.Changes returns.
type ChangesOptions struct {
	Span   Span
	From   int64 // lowest revision
	After  ID    // only changes with a higher ID
	Limit  int   // highest number of changes; must be above 0
	Oldest bool  // if there are more than Limit, return the oldest instead of the newest
	Values bool  // return values
}

// changeIDs has the ID of a change, and that of the version which it replaced; 0 if there was none.
type changeIDs struct{ id, previous ID }

const (
	sqlChange      = `SELECT key, create_revision, version, lease, time, length(value) FROM revisions WHERE id = ?`
	sqlChangeValue = `SELECT key, create_revision, version, lease, time, length(value), value FROM revisions WHERE id = ?`
	sqlValueSize   = `SELECT length(value) FROM revisions WHERE id = ?`
	changeCols     = 6 // sqlChangeValue has one more: the value
)

// Changes calls fn for changes of keys up to the view's revision, in the order in which they
// happened. more is true if the limit has left some out.
//
// Versions below the compaction floor are left out even if this member has not deleted their rows
// yet. So all members return the same changes. If a compaction deletes a row before it is read,
// Changes returns ErrCompacted.
//
// The key index has the IDs of all changes, so only their rows are read. Memory is bounded by the
// limit and one value.
func (v View) Changes(c ChangesOptions, fn func(*Change) error) (more bool, err error) {
	changes, more := v.findChanges(c)
	for _, ids := range changes {
		change, err := v.s.readChange(ids, c.Values)
		if err != nil {
			return more, err
		}
		if err := fn(change); err != nil {
			return more, err
		}
	}
	return more, nil
}

// findChanges returns the IDs of the changes in ascending order.
func (v View) findChanges(c ChangesOptions) (found []changeIDs, dropped bool) {
	lo := max(c.After+1, MakeID(c.From, 0))
	applyLimit := func() {
		slices.SortFunc(found, func(a, b changeIDs) int { return cmp.Compare(a.id, b.id) })
		n := len(found)
		switch {
		case n <= c.Limit:
			return
		case c.Oldest:
			found = found[:c.Limit]
		default:
			found = append(found[:0], found[n-c.Limit:]...)
		}
		dropped = true
	}
	floor := v.s.floor.Load()
	for from, more := c.Span.Key, true; more; {
		more = false
		n := 0
		v.s.mu.RLock()
		v.s.index.ascend(from, func(key string, e *entry) bool {
			if !c.Span.Contains(key) {
				return false
			}
			if n == indexChunk {
				from, more = key, true
				return false
			}
			n++
			found = e.appendChanges(found, lo, v.rev, floor, c)
			if len(found) > 2*c.Limit { // this bounds the memory, and how long mu is locked
				from, more = key+"\x00", true
				return false
			}
			return true
		})
		v.s.mu.RUnlock()
		if len(found) > 2*c.Limit {
			applyLimit()
		}
	}
	applyLimit()
	return found, dropped
}

// appendChanges appends the changes of one key, from ID lo to revision rev, that a compaction to
// floor keeps. It appends at most one more than the limit, from which the caller sees that there
// are more.
func (e *entry) appendChanges(found []changeIDs, lo ID, rev, floor int64, c ChangesOptions) []changeIDs {
	older := e.olderIDs()
	at := func(i int) signedID {
		if i < len(older) {
			return older[i]
		}
		return e.head.signedID()
	}
	kept := firstKept(len(older)+1, at, floor)
	begin := max(kept, sort.Search(len(older)+1, func(i int) bool { return at(i).id() >= lo }))
	end := sort.Search(len(older)+1, func(i int) bool { return at(i).id().Rev() > rev })
	if n := end - begin; n > c.Limit+1 && c.Oldest {
		end = begin + c.Limit + 1
	} else if n > c.Limit+1 {
		begin = end - c.Limit - 1
	}
	for i := begin; i < end; i++ {
		ids := changeIDs{id: at(i).id()}
		if i > kept && !at(i-1).tombstone() {
			ids.previous = at(i - 1).id()
		}
		found = append(found, ids)
	}
	return found
}

// readChange reads one change from the tail or the disk.
func (s *Store) readChange(ids changeIDs, values bool) (*Change, error) {
	c, err := s.readChangeRow(ids.id, values)
	if err != nil || ids.previous == 0 {
		return c, err
	}
	s.mu.RLock()
	previous := s.tail.row(ids.previous)
	s.mu.RUnlock()
	if previous != nil {
		c.PreviousSize = int64(len(previous.Value))
		return c, nil
	}
	return c, s.queryChange(ids.previous, func(r *reader) *stmt { return r.getValueSize }, func(cols []driver.Value) { c.PreviousSize, _ = cols[0].(int64) })
}

// readChangeRow reads everything of a change but PreviousSize.
func (s *Store) readChangeRow(id ID, values bool) (*Change, error) {
	s.mu.RLock()
	if row := s.tail.row(id); row != nil {
		c := &Change{Row: *row, Time: s.tail.commit(id.Rev()).Time, Size: int64(len(row.Value)), PreviousSize: -1}
		s.mu.RUnlock()
		if !values {
			c.Value = nil
		}
		return c, nil
	}
	s.mu.RUnlock()
	c := &Change{Row: Row{ID: id}, PreviousSize: -1}
	statement := func(r *reader) *stmt { return r.getChange }
	if values {
		statement = func(r *reader) *stmt { return r.getChangeValue }
	}
	return c, s.queryChange(id, statement, func(cols []driver.Value) {
		key, _ := cols[0].([]byte)
		c.Key = stringOf(key)
		c.Create, _ = cols[1].(int64)
		c.Version, _ = cols[2].(int64)
		c.Lease, _ = cols[3].(int64)
		c.Time, _ = cols[4].(int64)
		c.Size, _ = cols[5].(int64)
		if values {
			c.Value, _ = cols[changeCols].([]byte)
		}
	})
}

// queryChange runs a statement for the row with an ID and calls fn with its columns. If a
// compaction has deleted the row, it returns ErrCompacted.
func (s *Store) queryChange(id ID, statement func(*reader) *stmt, fn func(cols []driver.Value)) error {
	r, err := s.acquireReader()
	if err != nil {
		return err
	}
	defer s.releaseReader(r)
	found := false
	err = statement(r).query(func(cols []driver.Value) error {
		found = true
		fn(cols)
		return errStop
	}, int64(id))
	if err == nil && !found {
		err = ErrCompacted
	}
	return err
}
