package sqlstore

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"time"

	"limpet/internal/plural"
)

// Hash is the result of HashKV.
type Hash struct {
	Sum   uint32
	Floor int64 // compaction floor at that time, -1 if the store was never compacted
	Rev   int64 // the hash is of the history up to this revision
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	emptyHash  = crc32.Checksum([]byte("key"), castagnoli)
)

// HashKV returns the hash that etcd's HashKV returns for the same history up to rev; 0 means the
// newest published revision.
//
// It is the CRC-32C of "key" and then, for each row that a compaction to the floor keeps, in
// ascending order: etcd's revision key (17 bytes, or 18 with a t for a tombstone) and the encoded
// mvccpb.KeyValue. Tombstones at the floor itself are left out (etcd's kvHasher.WriteKeyValue).
func (s *Store) HashKV(ctx context.Context, rev int64) (Hash, error) {
	began, asked := time.Now(), rev
	if rev == 0 {
		rev = s.Rev()
	}
	floor := s.Floor()
	if rev < 0 { // as in etcd, the hash of no rows
		return Hash{Sum: emptyHash, Floor: floor, Rev: rev}, nil
	}
	v, err := s.At(rev)
	if asked == 0 && IsCompacted(err) {
		// An adoption has raised the floor above what was the newest revision.
		return s.HashKV(ctx, asked)
	}
	if err != nil {
		return Hash{}, err
	}
	visible, isEmpty := v.countUpTo(floor)
	h := hasher{sum: emptyHash, floor: floor, includes: v.contains}
	if isEmpty {
		// etcd then hashes all rows that are still in the database.
		h.includes = s.mem.hasVersion
	}
	span := Span{}
	for from := ID(0); from.Rev() <= rev; {
		if err := ctx.Err(); err != nil {
			return Hash{}, err
		}
		commits, next, err := s.uncheckedHistory(span, from, rev)
		if err != nil {
			return Hash{}, err
		}
		for _, c := range commits {
			for i := range c.Rows {
				h.add(&c.Rows[i])
			}
		}
		from = next
	}
	if s.Floor() != floor {
		// A compaction has begun meanwhile, and may have deleted some of its rows.
		return s.HashKV(ctx, asked)
	}
	if missing := visible - h.included; missing > 0 {
		err := damagef("it lacks %s up to the compaction floor", plural.Count(missing, "row"))
		return Hash{}, s.repairs.noteDamage(err)
	}
	if s.cfg.Observe.Hash != nil {
		s.cfg.Observe.Hash(time.Since(began))
	}
	return Hash{Sum: h.sum, Floor: floor, Rev: rev}, nil
}

// countUpTo returns how many of the rows that the view shows have a revision at or below floor, and whether it shows
// none at all.
func (v View) countUpTo(floor int64) (n int, isEmpty bool) {
	isEmpty = true
	v.s.mem.eachEntry("", func(_ []byte, e *entry) bool {
		ver, ok := e.at(v.rev)
		isEmpty = isEmpty && !ok
		if ok && ver.id.Rev() <= floor {
			n++
		}
		return true
	})
	return n, isEmpty
}

// hasher computes the hash of HashKV.
type hasher struct {
	sum      uint32
	floor    int64
	includes func(*Row) bool // reports whether a row at or below floor is hashed
	included int             // number of such rows
	buf      []byte
}

func (h *hasher) add(r *Row) {
	if r.ID.Rev() <= h.floor {
		if !h.includes(r) {
			return
		}
		h.included++
	}
	if r.ID.Rev() == h.floor && r.Tombstone() {
		return
	}
	b := binary.BigEndian.AppendUint64(h.buf[:0], uint64(r.ID.Rev()))
	b = append(b, '_')
	b = binary.BigEndian.AppendUint64(b, uint64(r.ID.Sub()))
	if r.Tombstone() {
		b = append(b, 't')
	}
	b = appendKeyValue(b, r)
	h.sum = crc32.Update(h.sum, castagnoli, b)
	h.buf = b
}

// appendKeyValue appends the protobuf encoding of mvccpb.KeyValue: key 1, create_revision 2,
// mod_revision 3, version 4, value 5, lease 6. Fields that are zero are left out. A tombstone has
// only its key.
func appendKeyValue(b []byte, r *Row) []byte {
	bytes := func(tag byte, v string) {
		if len(v) > 0 {
			b = append(b, tag)
			b = binary.AppendUvarint(b, uint64(len(v)))
			b = append(b, v...)
		}
	}
	number := func(tag byte, n int64) {
		if n != 0 {
			b = append(b, tag)
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	bytes(0x0a, r.Key)
	if r.Tombstone() {
		return b
	}
	number(0x10, r.Create)
	number(0x18, r.ID.Rev())
	number(0x20, r.Version)
	bytes(0x2a, stringOf(r.Value))
	number(0x30, r.Lease)
	return b
}
