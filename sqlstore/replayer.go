package sqlstore

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"limpet/internal/memory"
)

// Replayer writes a new database from updates. It repeats their compactions, so that the file does not
// become larger than that of the store was. It needs about the memory of the store's key index.
type Replayer struct {
	b     *Builder
	floor int64
	index *keyIndex
}

// Replay starts a database that will be at path, where no file may exist. At the end, the caller must
// call Discard.
func Replay(path string) (*Replayer, error) {
	b, err := Build(path)
	if err != nil {
		return nil, err
	}
	return &Replayer{b: b, floor: -1, index: newKeyIndex()}, nil
}

// A file may stay in the page cache up to this size, and up to this part of the memory. Beyond that, the kernel would
// soon queue all of it at once.
const maxUnpacedBytes, unpacedMemoryPart = 32 << 20, 32

// ExpectRewrites announces that later updates will replace many of the first rows. A small file is then sent to the
// disk only by Finish, so that its pages are not sent twice.
func (r *Replayer) ExpectRewrites() {
	r.b.unpacedBytes = min(maxUnpacedBytes, memory.Limit()/unpacedMemoryPart)
}

// Apply writes an update. Rows must come in the order of their IDs.
func (r *Replayer) Apply(u *Update) error {
	switch u.Kind {
	case UpdateRow:
		return r.addRows([]Update{*u})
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

// ApplyAll does what Apply does for each update, but faster.
func (r *Replayer) ApplyAll(updates []Update) (err error) {
	for len(updates) > 0 && err == nil {
		rows := slices.IndexFunc(updates, func(u Update) bool { return u.Kind != UpdateRow })
		switch {
		case rows < 0:
			return r.addRows(updates)
		case rows == 0:
			err, updates = r.Apply(&updates[0]), updates[1:]
		default:
			err, updates = r.addRows(updates[:rows]), updates[rows:]
		}
	}
	return err
}

// addRows writes updates of rows. If there are many, a second core puts them into the index meanwhile.
func (r *Replayer) addRows(updates []Update) error {
	for i := range updates {
		if err := r.b.accept(&updates[i].Row); err != nil {
			return err
		}
	}
	addToIndex := func() {
		for i := range updates {
			row := &updates[i].Row
			e := r.index.get(row.Key)
			r.index.setHead(&e, row.Key, versionOf(row))
		}
	}
	if len(updates) < rowsPerInsert {
		addToIndex()
	} else {
		var indexing sync.WaitGroup
		indexing.Go(addToIndex)
		defer indexing.Wait()
	}
	group := rowGroup{w: &r.b.writeConn}
	for i := range updates {
		if err := r.b.pace(group.add(&updates[i].Row, updates[i].Time)); err != nil {
			return r.b.writeError(err)
		}
	}
	return r.b.writeError(group.insert())
}

// compact removes the rows that a compaction to floor does not keep.
func (r *Replayer) compact(floor int64) error {
	r.floor = max(r.floor, floor)
	var unshared sync.RWMutex
	for end := ID(0); end != endOfIDs; {
		var rows []ID
		rows, end = r.index.lowestCompacted(&unshared, r.floor, 0)
		for _, id := range rows {
			if err := r.b.removeRow(id); err != nil {
				return err
			}
		}
		r.index.prune(&unshared, r.floor, end)
	}
	return nil
}

// Keys returns the number of keys.
func (r *Replayer) Keys() int { return r.index.liveKeys }

// Leases returns the leases that keys have, sorted.
func (r *Replayer) Leases() []int64 {
	ids := make(map[int64]bool)
	r.index.ascend("", func(_ []byte, e *entry) bool {
		ids[e.head.lease] = true
		return true
	})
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
