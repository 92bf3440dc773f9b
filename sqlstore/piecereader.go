package sqlstore

import (
	"cmp"
	"slices"
	"sync/atomic"
)

const (
	// readAheadBytes is about how many bytes of rows a pieceReader has in memory, unless it borrows more.
	readAheadBytes = 1 << 20
	// firstPieceRows is the size of the first piece. The later ones follow the size of its rows.
	firstPieceRows = 1024
	minPieceRows   = 16
	// requestBytes is the memory of a row in a piece besides Row.size: its request, and a pointer.
	requestBytes = 48
	// nearRevs is how many revisions apart two rows may be to count as neighbours in the file.
	nearRevs = 16
)

// spareMemory is the part of Config.MemoryBytes that the tail and the caches never need. Large reads borrow it to run
// faster. They also work without it, so none waits for it.
type spareMemory struct{ free atomic.Int64 }

// borrow takes n bytes, or returns false.
func (m *spareMemory) borrow(n int64) bool {
	if m.free.Add(-n) >= 0 {
		return true
	}
	m.giveBack(n)
	return false
}

func (m *spareMemory) giveBack(n int64) { m.free.Add(n) }

// pieceReader passes many rows to a function in the caller's order, with one piece of them in memory at a time.
//
// If that order is not the file's, each row of a small piece costs a page. The reader then borrows spare memory for
// large pieces, in which many rows share a page. The caller must call close.
type pieceReader struct {
	view     View
	borrowed int64

	// These describe the last piece.
	rowBytes    int64 // the average size of its rows; 0 before the first piece
	isScattered bool  // many of its rows were on disk, and far from the row before
}

// hasRoom reports whether a piece of n rows may grow.
func (p *pieceReader) hasRoom(n int) bool {
	if p.rowBytes == 0 {
		return n < firstPieceRows
	}

	needed := int64(n) * (p.rowBytes + requestBytes) * 5 / 4 // the next rows may be larger
	for needed >= p.room() && p.isScattered && p.view.s.spare.borrow(readAheadBytes) {
		p.borrowed += readAheadBytes
	}
	return n < minPieceRows || needed < p.room()
}

// room returns how many bytes a piece may have.
func (p *pieceReader) room() int64 { return readAheadBytes + p.borrowed }

func (p *pieceReader) close() {
	if p.borrowed > 0 {
		p.view.s.spare.giveBack(p.borrowed)
	}
}

// deliver is View.deliver for the next piece.
func (p *pieceReader) deliver(rows []*Row, want []rowRequest, fn func(*Row) error) error {
	jumps := 0
	for i := 1; i < len(want); i++ {
		if distance := want[i].id.Rev() - want[i-1].id.Rev(); max(distance, -distance) > nearRevs {
			jumps++
		}
	}
	p.isScattered = jumps > len(rows)/4

	bytes := int64(0)
	err := p.view.deliver(rows, want, p.room(), func(row *Row) error {
		bytes += row.size()
		return fn(row)
	})
	if len(rows) > 0 {
		p.rowBytes = bytes / int64(len(rows))
	}
	return err
}

// deliver reads the requested rows into rows, and calls fn for each element of rows. If they do not fit into room
// bytes, the remaining ones are read one by one, each before its call of fn.
func (v View) deliver(rows []*Row, want []rowRequest, room int64, fn func(*Row) error) error {
	left, err := v.fetch(want, rows, room)
	if err != nil {
		return err
	}
	slices.SortFunc(left, func(a, b rowRequest) int { return cmp.Compare(a.pos, b.pos) })

	for i := range rows {
		if len(left) > 0 && left[0].pos == i {
			if _, err := v.fetch(left[:1], rows, noByteLimit); err != nil {
				return err
			}
			left = left[1:]
		}

		row := rows[i]
		rows[i] = nil // so that its memory can be freed
		if err := fn(row); err != nil {
			return err
		}
	}
	return nil
}
