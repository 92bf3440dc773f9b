package sqlstore

import (
	"context"
	"math"
)

// anyRoom lets scanIndex take all memory that it needs.
const anyRoom = math.MaxInt64

// recordOverhead is about how much memory a record takes in the caller's state, besides its name and data.
const recordOverhead = 256

// scanIndex builds the key index by one sequential scan of the revisions. It also checks the records. It gives up with
// ErrAdoptAtStart when index and records need more than room bytes of memory.
func scanIndex(c *conn, at position, d depth, room int64) (*keyIndex, error) {
	x := newKeyIndex()
	checkRoom := func() error {
		if x.bytes() > room {
			return ErrAdoptAtStart
		}
		return nil
	}
	err := scanAllRecords(c, at, func(_, name string, data []byte) error {
		room -= recordOverhead + int64(len(name)+len(data))
		return checkRoom()
	})
	if err != nil {
		return nil, err
	}
	err = scanAllRows(context.Background(), c, at, d, func(r *storedRow) error {
		x.times.add(r.ID.Rev(), r.time)
		if r.ID.Rev() >= at.floor {
			x.ids.add(r.ID)
		}
		e := x.get(r.Key)
		x.setHead(&e, r.Key, versionOf(&r.Row))
		return checkRoom()
	})
	if err != nil {
		return nil, err
	}
	// Only now, since older versions may have had many more keys with leases.
	x.ascend("", func(key []byte, e *entry) bool {
		x.addLease(e.head.lease, stringOf(key))
		err = checkRoom()
		return err == nil
	})
	return x, err
}
