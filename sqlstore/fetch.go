package sqlstore

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"limpet/sqlstore/sqlite"
)

// rowRequest is a row that must be read from disk, and its position in the result.
type rowRequest struct {
	id  ID
	key string
	pos int
}

func sortByID(want []rowRequest) {
	slices.SortFunc(want, func(a, b rowRequest) int { return cmp.Compare(a.id, b.id) })
}

// fetchChunkRows is how many rows are read together at most. It bounds how long their transaction takes.
const fetchChunkRows = 512

// noByteLimit makes fetch read all rows.
const noByteLimit = math.MaxInt64

// fetch reads the requested rows into out, from the row cache or from disk. It stops after about maxBytes, and returns
// the requests that are left. It changes the elements of want. If a compaction has deleted one of the rows, it returns
// ErrCompacted.
//
// It reads in the order of the IDs, which is that of the table. So the more rows one call gets, the more of them share
// a page.
func (v View) fetch(want []rowRequest, out []*Row, maxBytes int64) (unread []rowRequest, err error) {
	want, maxBytes = v.s.mem.cache.getAll(want, out, maxBytes)
	sortByID(want)

	for len(want) > 0 && maxBytes > 0 {
		chunk := want[:min(len(want), fetchChunkRows)]
		rows, err := v.readChunk(chunk, maxBytes)

		// The requests that are left move to the end of the chunk, and keep their order.
		left := len(chunk)
		for i, row := range slices.Backward(rows) {
			if row == nil {
				left--
				chunk[left] = chunk[i]
				continue
			}
			v.s.mem.cache.addBefore(row, len(want)-len(chunk))
			out[chunk[i].pos] = row
			maxBytes -= row.size()
		}
		want = want[left:]
		if err == nil {
			continue
		}

		row, err := v.s.refetch(err)
		if err != nil {
			return want, err
		}
		// readChunk has stopped at the first row that it could not read.
		v.s.mem.cache.add(&row.Row)
		out[want[0].pos], want = &row.Row, want[1:]
		maxBytes -= row.size()
	}
	return want, nil
}

// readChunk reads rows from disk, or from another member if the disk is late, until room bytes are used up. The result
// has an element for each of want, also with an error. It is nil for the rows that were not read.
func (v View) readChunk(want []rowRequest, room int64) ([]*Row, error) {
	want = slices.Clone(want) // a late read still uses it
	return readOrAsk(&v.s.workers,
		func() ([]*Row, error) { return v.readRows(want, room) },
		func(ctx context.Context, source Source) ([]*Row, error) {
			return v.s.mem.rowsFrom(ctx, source, want, room)
		})
}

func (v View) readRows(want []rowRequest, room int64) ([]*Row, error) {
	out := make([]*Row, len(want))
	return out, v.s.readers.read(func(r *reader) error {
		return v.lookUp(r, r.lookUpValues, want, func(i int, cols []column) error {
			var stored storedRow
			if err := r.conn.decodeKnown(want[i].id, want[i].key, cols, &stored); err != nil {
				return err
			}
			stored.Value = bytes.Clone(stored.Value)
			out[i] = new(stored.Row)

			room -= stored.size()
			if room <= 0 {
				return errStop
			}
			return nil
		})
	})
}

// lookUpRows is the number of IDs that a statement of lookUpQuery takes. Starting a statement costs as much as a row.
const lookUpRows = 32

// lookUpQuery returns a statement that has one result for each of its IDs, in their order: numberColumns, and a last
// column. They are NULL if the row is missing.
func lookUpQuery(last string) string {
	ids := strings.Repeat("(?),", lookUpRows-1) + "(?)"
	return "SELECT " + numberColumns + ", " + last + " FROM (VALUES " + ids + ") LEFT JOIN revisions ON id = column1"
}

// lookUp calls fn with the columns of each requested row, in one transaction. query is a statement of lookUpQuery. It
// stops at the first error, which names its row if it is a Damage. fn may return errStop.
func (v View) lookUp(r *reader, query stmt, want []rowRequest, fn func(i int, cols []column) error) error {
	next, isStopped := 0, false
	lookUpSome := func() error {
		end := min(next+lookUpRows, len(want))
		for _, w := range want[next:end] {
			if err := query.Bind(int64(w.id)); err != nil {
				return cmp.Or(err, query.Reset())
			}
		}

		err := query.scan(func(cols []column) error {
			if cols[0].Type == sqlite.Null {
				return v.missingRowError()
			}
			if err := fn(next, cols); err != nil {
				isStopped = true
				return err
			}
			if next+1 == end {
				return errStop
			}
			next++
			return nil
		})
		err = damageAt(want[next], err)
		next++
		return err
	}

	if len(want) <= lookUpRows { // a single statement is a transaction
		return lookUpSome()
	}
	return r.inTransaction(func() (err error) {
		for err == nil && !isStopped && next < len(want) {
			err = lookUpSome()
		}
		return err
	})
}

// missingRowError returns why the file lacks a row that the view needs. No compaction deletes such a row before the
// floor is above the view.
func (v View) missingRowError() error { return cmp.Or(v.checkFloor(), damagef("the row is missing")) }

// fetchOne reads a row that is not in the tail.
func (v View) fetchOne(id ID, key string) (*Row, error) {
	if row := v.s.mem.cache.get(id); row != nil {
		return row, nil
	}

	var out [1]*Row
	key = strings.Clone(key) // the cache keeps it, and it may be a part of a request's buffer
	if _, err := v.fetch([]rowRequest{{id: id, key: key}}, out[:], noByteLimit); err != nil {
		return nil, err
	}
	return out[0], nil
}

// Preload reads the rows of keys into the row cache, which is faster than to read them one by one. It reads about
// maxBytes at most. It ignores errors, which Get returns later. It keeps the keys.
func (v View) Preload(keys []string, maxBytes int64) {
	var want []rowRequest
	for _, key := range keys {
		if id, row := v.find(key); id != 0 && row == nil {
			want = append(want, rowRequest{id, key, len(want)})
		}
	}

	_, _ = v.fetch(want, make([]*Row, len(want)), min(maxBytes, v.s.cfg.CacheBytes/4))
}
