package sqlstore

import (
	"fmt"
	"maps"
	"slices"
)

// Replayer writes a new database from updates. It repeats their compactions, so that the file does not
// become larger than that of the store was. It needs about the memory of the store's key index.
type Replayer struct {
	b        *Builder
	floor    int64
	live     map[string]liveRow
	obsolete []obsoleteRow // in the order in which they became obsolete
}

type liveRow struct {
	id    ID
	lease int64
}

// obsoleteRow is a row that a compaction to floor removes.
type obsoleteRow struct {
	id    ID
	floor int64
}

// Replay starts a database that will be at path, where no file may exist. At the end, the caller must
// call Discard.
func Replay(path string) (*Replayer, error) {
	b, err := Build(path)
	if err != nil {
		return nil, err
	}
	return &Replayer{b: b, floor: -1, live: make(map[string]liveRow)}, nil
}

// Apply writes an update. Rows must come in the order of their IDs.
func (r *Replayer) Apply(u *Update) error {
	switch u.Kind {
	case UpdateRow:
		r.noteRow(&u.Row)
		return r.b.Add(&u.Row, u.Time)
	case UpdateRecord:
		return r.b.SetRecord(u.Record.Kind, u.Record.Name, u.Record.Data)
	case UpdateDeleteRecord:
		return r.b.setRecord(u.Record.Kind, u.Record.Name, nil)
	case UpdateClearRecords:
		return r.b.clearRecords()
	case UpdateFloor:
		return r.compact(u.Floor)
	}
	return fmt.Errorf("an update of the unknown kind %d", u.Kind)
}

func (r *Replayer) noteRow(row *Row) {
	if before, ok := r.live[row.Key]; ok {
		r.obsolete = append(r.obsolete, obsoleteRow{before.id, row.ID.Rev()})
	}
	if row.Tombstone() {
		delete(r.live, row.Key)
		r.obsolete = append(r.obsolete, obsoleteRow{row.ID, row.ID.Rev() + 1})
	} else {
		r.live[row.Key] = liveRow{row.ID, row.Lease}
	}
}

// compact may leave rows that became obsolete in the floor's own revision. The store removes them.
func (r *Replayer) compact(floor int64) error {
	r.floor = max(r.floor, floor)
	for ; len(r.obsolete) > 0 && r.obsolete[0].floor <= r.floor; r.obsolete = r.obsolete[1:] {
		if err := r.b.removeRow(r.obsolete[0].id); err != nil {
			return err
		}
	}
	return nil
}

// Keys returns the number of keys.
func (r *Replayer) Keys() int { return len(r.live) }

// Leases returns the leases that keys have, sorted.
func (r *Replayer) Leases() []int64 {
	ids := make(map[int64]bool)
	for _, row := range r.live {
		ids[row.lease] = true
	}
	delete(ids, 0)
	return slices.Sorted(maps.Keys(ids))
}

// AddRecord writes a record unless there is one of this kind and name.
func (r *Replayer) AddRecord(kind, name string, data []byte) error {
	if _, found, err := r.b.storedRecordSum(kind, name); err != nil || found {
		return err
	}
	return r.b.SetRecord(kind, name, data)
}

// Finish completes the database at revision rev, checks it, and gives it its name.
func (r *Replayer) Finish(rev int64) error {
	if err := r.b.Finish(rev, r.floor); err != nil {
		return err
	}
	return r.b.Publish()
}

// Discard removes a database that was not finished.
func (r *Replayer) Discard() error { return r.b.Discard() }
