package sqlstore

import (
	"cmp"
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
	err = scanInBatches(c, at, d, func(b *headBatch) error {
		keys := stringOf(b.keys)
		for _, h := range b.heads {
			x.hasLostValues = x.hasLostValues || h.isLost
			x.times.add(h.id.Rev(), h.time)
			if h.id.Rev() >= at.floor {
				x.ids.add(h.id)
			}
			key := keys[:h.keyLen]
			keys = keys[h.keyLen:]
			e := x.get(key)
			x.setHead(&e, key, h.version)
		}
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

// headBatch has rows without their values.
type headBatch struct {
	heads []batchedHead
	keys  []byte // one after the other
	err   error  // of the function that has received the batch last
}

type batchedHead struct {
	version
	time   int64
	keyLen int
	isLost bool
}

// scanInBatches is like scanAllRows, but calls fn on another goroutine while it reads the next rows. Building the
// index takes as long as reading them, so a second core halves the time. fn must not keep the batch.
func scanInBatches(c *conn, at position, d depth, fn func(*headBatch) error) (err error) {
	const batches, maxRows, maxKeyBytes = 4, 1024, 64 << 10
	filled, used := make(chan *headBatch, batches), make(chan *headBatch, batches)
	for range batches - 1 {
		used <- new(headBatch)
	}
	// Owner: this call; ends when filled is closed.
	go func() {
		defer close(used)
		for b := range filled {
			b.err = fn(b)
			b.heads, b.keys = b.heads[:0], b.keys[:0]
			used <- b
		}
	}()
	b := new(headBatch)
	err = scanAllRows(context.Background(), c, at, d, func(r *storedRow) error {
		b.heads = append(b.heads, batchedHead{versionOf(&r.Row), r.time, len(r.Key), r.isMarkedLost})
		b.keys = append(b.keys, r.Key...)
		if len(b.heads) == maxRows || len(b.keys) >= maxKeyBytes {
			filled <- b
			b = <-used
		}
		return b.err
	})
	filled <- b
	close(filled)
	for b := range used {
		err = cmp.Or(err, b.err)
	}
	return err
}
