package sqlstore

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
)

// rowRequest is a row that must be read from disk, and its position in the result.
type rowRequest struct {
	id  ID
	key string
	pos int
}

// denseRatio decides how rows are read. If there are at most so many rows for each requested one, a scan is faster
// than a search for each. Only the revisions between two rows are known beforehand, and one of them may have many rows.
// So a scan also ends when it has passed that many rows.
const denseRatio = 2

// fetchChunkRows is how many rows are read together at most. It bounds how long their transaction takes.
const fetchChunkRows = 512

// noByteLimit makes fetch read all rows.
const noByteLimit = math.MaxInt64

// fetch reads the requested rows into out, from the row cache or from disk. It stops after about
// maxBytes and returns the requests that are left. If a compaction has deleted one of the rows, it
// returns ErrCompacted.
func (v View) fetch(want []rowRequest, out []*Row, maxBytes int64) (unread []rowRequest, err error) {
	s := v.s
	uncached := want[:0]
	for _, m := range want {
		if r := s.mem.cache.get(m.id); r != nil && maxBytes > 0 {
			out[m.pos] = r
			maxBytes -= r.size()
		} else {
			uncached = append(uncached, m)
		}
	}
	if len(uncached) == 0 || maxBytes <= 0 {
		return uncached, nil
	}
	slices.SortFunc(uncached, func(a, b rowRequest) int { return int(min(max(a.id-b.id, -1), 1)) })
	isRead := func(m rowRequest) bool { return out[m.pos] != nil }
	for len(uncached) > 0 && maxBytes > 0 {
		chunk := slices.Clone(uncached[:min(len(uncached), fetchChunkRows)])
		for i := range chunk {
			chunk[i].key = strings.Clone(chunk[i].key) // the cache keeps it, and it may be a part of a request's buffer
		}
		room := maxBytes
		rows, err := readOrAsk(&s.workers,
			func() ([]*Row, error) { return v.readRows(chunk, room) },
			func(ctx context.Context, source Source) ([]*Row, error) {
				return s.mem.rowsFrom(ctx, source, chunk, room)
			})
		for i, row := range rows {
			if row != nil {
				out[chunk[i].pos] = row
				maxBytes -= row.size()
			}
		}
		uncached = slices.DeleteFunc(uncached, isRead)
		if err == nil {
			continue
		}
		row, err := s.refetch(err)
		if err != nil {
			return uncached, err
		}
		// readRows has stopped at the first row that it could not read.
		s.mem.cache.add(&row.Row)
		out[uncached[0].pos], uncached = &row.Row, uncached[1:]
		maxBytes -= row.size()
	}
	return uncached, nil
}

// readRows reads rows from disk until room bytes are used up. It returns them in the order of want, with nil for those
// that it has not read, also with an error.
func (v View) readRows(want []rowRequest, room int64) ([]*Row, error) {
	out := make([]*Row, len(want))
	return out, v.s.readers.read(func(r *reader) error {
		return r.inTransaction(func() error { return v.readRowsInto(out, r, want, room) })
	})
}

func (v View) readRowsInto(out []*Row, r *reader, want []rowRequest, room int64) error {
	addRow := func(i int, cols []column) error { // numberColumns and the value
		row := new(storedRow)
		if err := r.conn.decodeKnown(want[i].id, want[i].key, cols, row); err != nil {
			return err
		}
		row.Value = bytes.Clone(row.Value)
		v.s.mem.cache.add(&row.Row)
		out[i] = &row.Row
		room -= row.size()
		return nil
	}
	first, last := want[0].id, want[len(want)-1].id
	if len(want) > 8 && last.Rev()-first.Rev() < denseRatio*int64(len(want)) {
		i, left := 0, denseRatio*len(want)
		// After an error the rest is read row by row. The damage may be in a row that was not requested.
		_ = r.scanRows.scan(func(cols []column) error {
			id := cols[0].Int
			for i < len(want) && want[i].id < ID(id) {
				i++
			}
			left--
			switch {
			case room <= 0 || left < 0 || i == len(want):
				return errStop
			case want[i].id == ID(id):
				return addRow(i, cols[headCols-numberCols:])
			}
			return nil
		}, int64(first), int64(last)+1)
	}
	for i, m := range want {
		if room <= 0 || out[i] != nil {
			continue
		}
		err := r.getKnown.scan(func(cols []column) error {
			return cmp.Or(addRow(i, cols), errStop) // there is only one row
		}, int64(noByteLimit), int64(m.id))
		if err == nil && out[i] == nil {
			err = v.missingRowError()
		}
		if err != nil {
			return damageAt(m, err)
		}
	}
	return nil
}

// missingRowError returns why the file lacks a row that the view needs. No compaction deletes such a row before the
// floor is above the view.
func (v View) missingRowError() error { return cmp.Or(v.checkFloor(), damagef("the row is missing")) }
