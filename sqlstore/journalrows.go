package sqlstore

import (
	"context"
	"errors"
	"slices"
)

var errReplaced = errors.New("sqlstore: the database was replaced while it was read")

// Rows calls fn for the rows of the revisions (after, to]; fn must not keep the Update. Before each
// revision it calls done with the one before. It returns ErrCompacted if rows may be gone.
func (j *Journal) Rows(after, to int64, fn func(*Update) error, done func(rev int64) error) error {
	next, end := MakeID(after+1, 0), MakeID(to+1, 0)
	pass := func(u *Update) error {
		if u.Rev > after {
			if err := done(after); err != nil {
				return err
			}
			after = u.Rev
		}
		next = u.Row.ID + 1
		return fn(u)
	}
	for u := new(Update); next < end; {
		c, first := j.tailCommit(next.Rev())
		if c != nil { // compactions leave the tail as it is
			err := c.eachBetween(next, end, func(row *Row, unixMilli int64) error {
				*u = Update{Kind: UpdateRow, Rev: c.Rev, Time: unixMilli, Row: *row}
				return pass(u)
			})
			if err != nil {
				return err
			}
			next = MakeID(c.Rev+1, 0)
			continue
		}
		stop := min(end, MakeID(first, 0))
		piece, err := j.rowPiece(next, stop)
		if err := errors.Join(err, j.s.mem.checkFloor(next.Rev())); err != nil {
			return err
		}
		if len(piece) == 0 {
			next = stop
		}
		if err := eachUpdate(piece, pass); err != nil {
			return err
		}
	}
	return nil
}

// RowsBackward calls fn for the rows up to revision rev, the newest first. Compactions may remove
// some meanwhile. The others, followed by all rows after rev, give the right keys at each revision from
// floor on.
//
// That needs this order: a compaction never removes a row before the older rows of its key. Read
// forward, a put could be found and its tombstone not.
func (j *Journal) RowsBackward(rev int64, fn func(*Update) error) (floor int64, err error) {
	file := j.s.readers.pool.Load()
	below := MakeID(rev+1, 0)
	for c, _ := j.tailCommit(rev); c != nil; c, _ = j.tailCommit((below - 1).Rev()) {
		last := min(below, MakeID(c.Rev, c.Len())) - 1
		rows, _, err := c.part(Span{}, last-last%c.partRows())
		if err != nil {
			break // the commit is flushed, and the file has what is left of it
		}
		for _, row := range slices.Backward(rows) {
			if err := fn(&Update{Kind: UpdateRow, Rev: c.Rev, Time: c.Time, Row: row}); err != nil {
				return 0, err
			}
		}
		below = rows[0].ID
	}
	for {
		piece, err := j.queryPiece(sqlScanRows+" DESC", decodeRowUpdate, int64(0), int64(below))
		if err == nil && len(piece) == 0 {
			// Below the floor, only the sum of all rows shows that one is missing.
			err = j.s.inSnapshot(context.Background(), func(c *conn, at position) error {
				return scanAllRows(context.Background(), c, at, headsOnly, nil)
			})
		}
		if err == nil && len(piece) > 0 && piece[len(piece)-1].Row.ID >= below {
			err = j.s.repairs.noteDamage(damagef("the rows below %d are out of order", below))
		}
		if err == nil && j.s.readers.pool.Load() != file {
			err = errReplaced // the other member may have compacted less
		}
		if err != nil || len(piece) == 0 {
			return j.s.Floor(), err
		}
		if err := eachUpdate(piece, fn); err != nil {
			return 0, err
		}
		below = piece[len(piece)-1].Row.ID
	}
}

// tailCommit returns the commit of a published revision if the tail has it, and the tail's first
// revision.
func (j *Journal) tailCommit(rev int64) (c *Commit, first int64) {
	j.s.mem.mu.RLock()
	defer j.s.mem.mu.RUnlock()
	return j.s.mem.tail.commit(rev), j.s.mem.tail.firstRev(j.s.mem.current.Load())
}

// rowPiece returns the first rows with IDs in [lo, hi), of about historyBytes.
func (j *Journal) rowPiece(lo, hi ID) (piece []Update, err error) {
	bytes := int64(0)
	err = j.s.scanRange(lo, hi, &Span{}, func(row *storedRow) error {
		if bytes >= historyBytes {
			return errStop
		}
		row.detach()
		piece = append(piece, row.update())
		bytes += row.size()
		return nil
	})
	return piece, err
}

func decodeRowUpdate(c *conn, cols []column) (Update, error) {
	var row storedRow
	err := c.decodeRow(cols, &row)
	return row.update(), err
}

func (r *storedRow) update() Update {
	return Update{Kind: UpdateRow, Rev: r.ID.Rev(), Time: r.time, Row: r.Row}
}
