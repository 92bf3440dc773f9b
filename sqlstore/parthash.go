package sqlstore

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrUnreadable means that rows which should be in the database cannot be read.
var ErrUnreadable = errors.New("sqlstore: the database cannot be read")

// partBytes is about how many bytes of rows one part has.
const partBytes = 4 << 20

// PartHash is the hash of a part of a view: of the keys that were last changed in a range of
// revisions.
type PartHash struct {
	Through int64 // last revision of the range
	Sum     [sha256.Size]byte
}

// HashPart hashes the keys that were last changed in the revisions from to through. If through is
// 0, the part ends after about partBytes. What is not in the tail is read from the disk, not from
// the row cache. The hash does not depend on how far the member has compacted.
func (v View) HashPart(ctx context.Context, from, through int64) (p PartHash, err error) {
	size, whole := int64(0), through != 0
	if !whole {
		through = v.rev
	}
	sum := sha256.New()
	var b []byte
	next := MakeID(from, 0)
	for next.Rev() <= through && (whole || size < partBytes || next.Sub() > 0) {
		if err := ctx.Err(); err != nil {
			return PartHash{}, err
		}
		var commits []*Commit
		if commits, next, err = v.s.uncheckedHistory(Span{}, next, through); err != nil {
			break
		}
		for _, c := range commits {
			for i := range c.Rows {
				row := &c.Rows[i]
				size += row.size()
				if !v.contains(row) {
					continue
				}
				b = appendKeyValue(binary.BigEndian.AppendUint64(b[:0], uint64(row.ID)), row)
				sum.Write(binary.AppendUvarint(nil, uint64(len(b))))
				sum.Write(b)
			}
		}
	}
	if compacted := v.checkFloor(); compacted != nil {
		return PartHash{}, compacted
	}
	if err != nil && !errors.Is(err, ErrClosed) && !errors.Is(err, ErrUnreadable) {
		err = fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	p.Through = next.Rev() - 1
	sum.Sum(p.Sum[:0])
	return p, err
}

// contains reports whether row is the version of its key that the view shows.
func (v View) contains(row *Row) bool {
	ver, ok := v.lookup(row.Key)
	return ok && ver.id == row.ID
}
