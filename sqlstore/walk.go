package sqlstore

import (
	"context"
	"errors"
)

// endOfIDs is above the ID of every row.
const endOfIDs = ID(1<<63 - 1)

// idRange has the IDs in [from, to).
type idRange struct{ from, to ID }

// walkRows scans a range of a damaged file, and goes on after each damage. It calls fn for each row whose head is good;
// valueErr is a Damage if its value is not. fn must not keep the row.
//
// gaps are the ranges in which rows could not be read. An old page lacks rows without a gap: only rows_sum shows that.
// In a damaged tree, rows may also come twice, or out of order.
func walkRows(
	ctx context.Context, c *conn, ids idRange, fn func(r *storedRow, valueErr error) error,
) (gaps []idRange, err error) {
	w := &rowWalker{ctx: ctx, conn: c, fn: fn, next: ids.from, end: ids.to}
	for seek := ids.from; seek < ids.to && w.err == nil; {
		err := w.scan(seek)
		if !errors.Is(err, ErrUnreadable) {
			w.err = errors.Join(w.err, err)
			break
		}
		seek = w.passDamage(max(seek, w.next))
	}
	w.endGap(ids.to)
	return w.gaps, w.err
}

type rowWalker struct {
	ctx  context.Context
	conn *conn
	fn   func(*storedRow, error) error
	err  error // of fn or ctx; it ends the walk

	next, end ID   // next is above all rows that were passed to fn
	inGap     bool // something could not be read since the last good head
	gaps      []idRange
}

// scan reads from seek on, until SQLite returns an error.
func (w *rowWalker) scan(seek ID) error {
	row := new(storedRow)
	return w.conn.query(w.conn.adapt(sqlScanRows), func(cols []column) error {
		if w.conn.decodeHead(cols, row) != nil {
			w.inGap = true
			return nil
		}
		w.pass(row, w.conn.decodeValue(cols[headCols], row))
		if w.err != nil {
			return errStop
		}
		return nil
	}, int64(seek), int64(w.end))
}

func (w *rowWalker) pass(row *storedRow, valueErr error) {
	if row.ID >= w.next {
		w.endGap(row.ID)
		w.next = row.ID + 1
	}
	w.err = errors.Join(w.fn(row, valueErr), w.ctx.Err())
}

func (w *rowWalker) endGap(at ID) {
	if w.inGap && w.next < at {
		w.gaps = append(w.gaps, idRange{w.next, at})
	}
	w.inGap = false
}

// passDamage returns an ID above failed, from which a scan can go on.
func (w *rowWalker) passDamage(failed ID) ID {
	w.err = w.ctx.Err()
	row, err := w.firstHead(failed)
	if row != nil && row.ID >= failed { // the pages of a large value are damaged
		w.pass(row, &Damage{ID: row.ID, Key: row.Key, Err: errValueUnreadable})
		return row.ID + 1
	}
	w.inGap = true
	if err == nil {
		return w.end
	}
	// Double the step until a head can be read, and then search the beginning of the readable part.
	bad, good := failed, w.end
	for step := ID(1); step > 0 && step < good-bad; step *= 2 {
		if _, err := w.firstHead(bad + step); err == nil {
			good = bad + step
			break
		}
		bad += step
	}
	for good-bad > 1 {
		middle := bad + (good-bad)/2
		if _, err := w.firstHead(middle); err == nil {
			good = middle
		} else {
			bad = middle
		}
	}
	return good
}

// firstHead returns the first row with a good head from an ID on, without its value; nil if there is none.
func (w *rowWalker) firstHead(from ID) (found *storedRow, err error) {
	err = w.conn.query(w.conn.adapt(sqlScanHeads), func(cols []column) error {
		row := new(storedRow)
		if w.conn.decodeHead(cols, row) != nil {
			w.inGap = true
			return nil
		}
		found = row
		return errStop
	}, int64(from), int64(w.end))
	return found, err
}

// walkRecords calls fn for each good record of a damaged file that can be reached from either end of the table. A
// record may come twice.
func walkRecords(c *conn, fn func(r Record, checksum int64) error) error {
	const backward = `SELECT ` + recordColumns + ` FROM records ORDER BY kind DESC, name DESC`
	for _, sql := range []string{sqlAllRecords, backward} {
		var fnErr error
		err := c.query(c.adapt(sql), func(cols []column) error {
			if r, checksum, err := c.decodeRecord(cols); err == nil {
				fnErr = fn(r, checksum)
			}
			return fnErr
		})
		if fnErr != nil || !errors.Is(err, ErrUnreadable) {
			return err
		}
	}
	return nil
}
