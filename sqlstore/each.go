package sqlstore

import (
	"cmp"
	"slices"
)

const (
	// readAheadBytes is about how many bytes of values Each and Values read ahead.
	readAheadBytes = 1 << 20
	// minPieceRows and maxPieceRows bound how many rows are read together. Reading many rows in the
	// order of their IDs is faster, as long as their values fit into readAheadBytes.
	minPieceRows = 16
	maxPieceRows = 4096
)

// Each calls fn for each row that Range would return, in the same order, and returns the same
// count. It has only about readAheadBytes of values in memory at a time, whatever the size of the
// range. If fn returns an error, Each returns it.
func (v View) Each(key, end string, o RangeOptions, fn func(*Row) error) (count int, err error) {
	limited := o.Limit > 0
	size := maxPieceRows / 4
	for from, more := key, true; more; {
		var (
			piece   Range
			missing []rowRequest
		)
		for room := readAheadBytes; more && len(piece.Rows) < size && room > 0; {
			var keyBytes int
			from, more, keyBytes = v.rangeChunk(from, end, o, &piece, &missing)
			room -= keyBytes
		}
		count += piece.Count
		if size, err = v.deliver(piece.Rows, missing, size, fn); err != nil {
			return 0, err
		}
		if limited && !o.CountOnly {
			o.Limit -= len(piece.Rows)
			o.CountOnly = o.Limit == 0
			more = more && !(o.CountOnly && o.NoCount)
		}
	}
	return count, v.checkFloor()
}

// Values calls fn for each of rows, with its value. rows are those that Range or Each has returned
// without values. It needs as little memory as Each.
func (v View) Values(rows []*Row, fn func(*Row) error) error {
	size := maxPieceRows / 4
	for len(rows) > 0 {
		n := min(size, len(rows))
		piece, want := make([]*Row, n), []rowRequest(nil)
		v.s.mem.mu.RLock()
		for i, row := range rows[:n] {
			if piece[i] = v.s.mem.tail.row(row.ID); piece[i] == nil {
				want = append(want, rowRequest{row.ID, row.Key, i})
			}
		}
		v.s.mem.mu.RUnlock()
		var err error
		if size, err = v.deliver(piece, want, size, fn); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// deliver reads the rows in want, and calls fn for all of rows. If the values do not fit into
// readAheadBytes, the remaining rows are read one by one, each before its call of fn. size is how
// many rows were read together this time; next is how many to read next time.
func (v View) deliver(rows []*Row, want []rowRequest, size int, fn func(*Row) error) (next int, err error) {
	left, err := v.fetch(want, rows, readAheadBytes)
	if err == nil {
		err = v.checkFloor() // before the first call of fn
	}
	if err != nil {
		return 0, err
	}
	next = min(2*size, maxPieceRows)
	if len(left) > 0 {
		next = max(size/2, minPieceRows)
		slices.SortFunc(left, func(a, b rowRequest) int { return cmp.Compare(a.pos, b.pos) })
	}
	for i, row := range rows {
		if row == nil {
			if _, err := v.fetch(left[:1:1], rows, readAheadBytes); err != nil {
				return 0, err
			}
			row, left = rows[i], left[1:]
		}
		rows[i] = nil // so that its memory can be freed
		if err := fn(row); err != nil {
			return 0, err
		}
	}
	return next, nil
}
