package sqlstore

// Each calls fn for each row that Range would return, in the same order, and returns the same count. It has only a
// piece of the rows in memory at a time, see pieceReader. If fn returns an error, Each returns it.
func (v View) Each(key, end string, o RangeOptions, fn func(*Row) error) (count int, err error) {
	isPage := o.Limit > 0 && !o.CountOnly && !o.NoCount
	isFinal := v.below == 0 && v.rev <= v.s.Rev() // the Writer's views may still change
	if !isPage || !isFinal {
		return v.each(key, end, o, fn)
	}

	counts := v.s.mem.restCounts()
	known, isKnown := counts.take(rest{v.rev, key, end})
	o.NoCount = isKnown
	lastKey := ""
	count, err = v.each(key, end, o, func(row *Row) error {
		lastKey = row.Key
		return fn(row)
	})
	if err != nil {
		return 0, err
	}

	if isKnown {
		count = known
	}
	counts.add(v.rev, lastKey, end, count-o.Limit)
	return count, nil
}

func (v View) each(key, end string, o RangeOptions, fn func(*Row) error) (count int, err error) {
	reader := pieceReader{view: v}
	defer reader.close()

	isLimited := o.Limit > 0
	var piece Range
	var want []rowRequest
	for from, more := key, true; more; {
		piece, want = Range{Rows: piece.Rows[:0]}, want[:0]
		for keyBytes := 0; more && reader.hasRoom(len(piece.Rows)) && int64(keyBytes) < reader.room(); {
			var added int
			from, more, added = v.rangeChunk(from, end, o, &piece, &want)
			keyBytes += added
		}

		if err := v.checkFloor(); err != nil { // a compaction may have removed versions from the index
			return 0, err
		}

		count += piece.Count
		if err := reader.deliver(piece.Rows, want, fn); err != nil {
			return 0, err
		}

		if isLimited && !o.CountOnly {
			o.Limit -= len(piece.Rows)
			o.CountOnly = o.Limit == 0
			more = more && !(o.CountOnly && o.NoCount)
		}
	}
	return count, v.checkFloor()
}

// Values calls fn for each of rows, with its value. rows are those that Range or Each has returned without values. It
// needs as little memory as Each. It returns ErrCompacted only if one of the rows is gone.
func (v View) Values(rows []*Row, fn func(*Row) error) error {
	reader := pieceReader{view: v}
	defer reader.close()

	for len(rows) > 0 {
		n := 0
		for n < len(rows) && reader.hasRoom(n) {
			n++
		}

		piece, want := v.s.mem.findInTail(rows[:n])
		if err := reader.deliver(piece, want, fn); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// findInTail returns the rows that have the IDs and keys of heads, and a request for each one that the tail lacks.
func (m *memState) findInTail(heads []*Row) (rows []*Row, want []rowRequest) {
	rows = make([]*Row, len(heads))
	for first := 0; first < len(heads); first += indexChunk {
		m.mu.RLock()
		for i := first; i < min(first+indexChunk, len(heads)); i++ {
			rows[i] = m.tail.row(heads[i].ID)
			if rows[i] == nil {
				want = append(want, rowRequest{heads[i].ID, heads[i].Key, i})
			}
		}
		m.mu.RUnlock()
	}
	return rows, want
}
