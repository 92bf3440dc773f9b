package sqlstore

import (
	"context"
	"slices"
	"sync"
)

const (
	// batchRows and batchBytes bound one call of ReadEach: how long its transaction takes, and its memory.
	batchRows  = 256
	batchBytes = 256 << 10
)

// RowRef names a row of a view that is only on disk.
type RowRef struct {
	view View
	id   ID
	key  string
}

// Locate is like Get, but never waits for the disk. If Get would read the disk, or return an error, it returns a
// reference for ReadEach instead, which keeps key.
func (v View) Locate(key string) (row *Row, ref RowRef, inMemory bool) {
	id, row := v.find(key)
	if id != 0 && row == nil {
		row = v.s.mem.cache.get(id)
	}
	isKnown := id == 0 || row != nil
	return row, RowRef{view: v, id: id, key: key}, isKnown && v.checkFloor() == nil
}

// rowBatch has the rows of one transaction. Its memory is used again.
type rowBatch struct {
	refs   []RowRef
	rows   []storedRow // for the first of refs; the ID is 0 if the row was not read
	values []byte
}

var rowBatches = sync.Pool{New: func() any { return new(rowBatch) }}

// ReadEach reads the first n of refs, at least one, in one transaction: its locks cost more than a row does. It calls
// fn for each of them, which must not keep the row.
//
// The row is nil if its value has more than maxValue bytes, if the disk is late, or after any error. The caller must
// then use Get, which repairs the row, asks other members, or returns the error.
func (s *Store) ReadEach(refs []RowRef, maxValue int, fn func(i int, row *Row)) (n int) {
	b := rowBatches.Get().(*rowBatch)
	b.refs = append(b.refs[:0], refs[:min(len(refs), batchRows)]...)
	isRead, _ := readOrAsk(&s.workers,
		func() (bool, error) {
			return s.readers.read(func(r *reader) error { return b.read(r, int64(maxValue)) }) == nil, nil
		},
		func(context.Context, Source) (bool, error) { return false, nil })
	if !isRead { // a worker may still use b
		for i := range refs {
			fn(i, nil)
		}
		return len(refs)
	}
	defer rowBatches.Put(b)
	for i := range b.rows {
		row := &b.rows[i].Row
		if row.ID == 0 || refs[i].view.checkFloor() != nil {
			fn(i, nil)
			continue
		}
		s.mem.cache.offer(row)
		fn(i, row)
	}
	return len(b.rows)
}

func (b *rowBatch) read(r *reader, maxValue int64) error {
	b.rows, b.values = slices.Grow(b.rows[:0], len(b.refs)), b.values[:0]
	return r.inTransaction(func() error {
		for i := 0; i < len(b.refs) && len(b.values) < batchBytes; i++ {
			b.rows = append(b.rows, storedRow{})
			ref, row := b.refs[i], &b.rows[i]
			err := r.getKnown.scan(func(cols []column) error {
				if cols[numberCols].Bytes == nil { // it is too large, or lost
					return errStop
				}
				if err := r.conn.decodeKnown(ref.id, ref.key, cols, row); err != nil {
					return err
				}
				b.values = append(b.values, row.Value...)
				row.Value = b.values[len(b.values)-len(row.Value):]
				return errStop
			}, maxValue, int64(ref.id))
			if err != nil {
				*row = storedRow{}
			}
		}
		return nil
	})
}
