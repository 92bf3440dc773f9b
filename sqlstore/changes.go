package sqlstore

import (
	"slices"

	"limpet/sqlstore/sqlite"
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
	Match  Match // selects among the keys of Span; nil: all
	From   int64 // lowest revision
	After  ID    // only changes with a higher ID
	Before ID    // only changes with a lower ID; 0: no bound
	Limit  int   // highest number of changes; must be above 0
	Oldest bool  // if there are more than Limit, return the oldest instead of the newest
	Values bool  // return values
}

// Changes calls fn for changes of keys up to the view's revision, in the order in which they
// happened. more is true if the limit has left some out.
//
// Versions below the compaction floor are left out even if this member has not deleted their rows
// yet. So all members return the same changes. If a compaction deletes a row before it is read,
// Changes returns ErrCompacted.
//
// The key index has the IDs of all changes, so only their rows are read. Memory is bounded by the
// limit and a piece of the values.
func (v View) Changes(c ChangesOptions, fn func(*Change) error) (more bool, err error) {
	atFloor := View{s: v.s, rev: v.s.mem.floor.Load()} // it has all rows that are found, until the floor rises
	found, more := v.findChanges(c, atFloor.rev)

	for piece := range slices.Chunk(found, firstPieceRows) {
		changes, err := atFloor.readChanges(piece)
		if err != nil {
			return more, err
		}
		if err := atFloor.passChanges(changes, c.Values, fn); err != nil {
			return more, err
		}
	}
	return more, nil
}

// passChanges calls fn for each change, with or without its value.
func (v View) passChanges(changes []Change, withValues bool, fn func(*Change) error) error {
	needsValue := func(c *Change) bool { return withValues && !c.Tombstone() }
	passUpToValue := func() error {
		for ; len(changes) > 0 && !needsValue(&changes[0]); changes = changes[1:] {
			if err := fn(&changes[0]); err != nil {
				return err
			}
		}
		return nil
	}

	var puts []*Row
	for i := range changes {
		if needsValue(&changes[i]) {
			puts = append(puts, &changes[i].Row)
		}
	}
	err := v.Values(puts, func(row *Row) error {
		if err := passUpToValue(); err != nil {
			return err
		}
		change := changes[0] // a copy, so that the value can be freed
		change.Value, changes = row.Value, changes[1:]
		return fn(&change)
	})
	if err != nil {
		return err
	}
	return passUpToValue()
}

// readChanges reads changes without their values.
func (v View) readChanges(found []changeIDs) ([]Change, error) {
	var want []rowRequest
	for i, ids := range found {
		want = append(want, rowRequest{ids.id, ids.key, i})
		if ids.previous != 0 {
			want = append(want, rowRequest{ids.previous, ids.key, len(found) + i})
		}
	}

	all := make([]Change, 2*len(found))
	if err := v.readHeads(want, all); err != nil {
		return nil, err
	}

	changes, previous := all[:len(found)], all[len(found):]
	for i, ids := range found {
		changes[i].PreviousSize = -1
		if ids.previous != 0 {
			changes[i].PreviousSize = previous[i].Size
		}
	}
	return changes, nil
}

// readHeads reads everything of the requested changes but Value and PreviousSize into out, from the tail or the disk.
func (v View) readHeads(want []rowRequest, out []Change) error {
	want = slices.DeleteFunc(want, func(w rowRequest) bool {
		c := v.s.mem.tailChange(w)
		if c != nil {
			out[w.pos] = changeOf(&c.Row, c.Time)
		}
		return c != nil
	})
	sortByID(want)

	for len(want) > 0 {
		n, err := v.readHeadsFromDisk(want[:min(len(want), fetchChunkRows)], out)
		want = want[n:]
		if err == nil {
			continue
		}

		row, err := v.s.refetch(err)
		if err != nil {
			return err
		}
		out[want[0].pos], want = changeOf(&row.Row, row.time), want[1:]
	}
	return nil
}

// readHeadsFromDisk returns how many of the rows it has read. That is all of them unless there is an error.
func (v View) readHeadsFromDisk(want []rowRequest, out []Change) (n int, err error) {
	err = v.s.readers.read(func(r *reader) error {
		return v.lookUp(r, r.lookUpSizes, want, func(i int, cols []column) error {
			var row storedRow
			if err := r.conn.decodeNumbers(want[i].id, want[i].key, cols, &row); err != nil {
				return err
			}
			size := cols[numberCols]
			if size.Type != sqlite.Integer && !row.Tombstone() && r.conn.hasChecksums {
				return &Damage{Err: errValueChanged} // the value is lost, and with it its size
			}

			out[want[i].pos] = Change{Row: row.Row, Time: row.time, Size: size.Int}
			n++
			return nil
		})
	})
	return n, err
}

// changeOf returns a row as a Change without Value and PreviousSize.
func changeOf(row *Row, time int64) Change {
	c := Change{Row: *row, Time: time, Size: int64(len(row.Value))}
	c.Value = nil
	return c
}
