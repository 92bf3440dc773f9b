package sqlstore

import (
	"encoding/binary"
	"iter"
	"sort"
)

// signedID is the ID of a row, negative if the row is a tombstone. So counting the keys at an old
// revision reads no row.
type signedID int64

func (m signedID) id() ID {
	if m < 0 {
		return ID(-m)
	}
	return ID(m)
}

func (m signedID) tombstone() bool { return m < 0 }

// idList has the IDs of the versions of a key in ascending order, each as one uvarint. The last byte of a uvarint
// is the only one below 0x80, so a binary search can begin at any offset. The bits are in such an order that usual
// IDs take three to seven bytes:
//
//	bit 0      1 for a tombstone
//	bits 1-27  the low bits of the revision
//	bits 28-49 the position within the revision
//	bits 50-63 the high bits of the revision
type idList []byte

const (
	lowRevBits = 27
	lowRevMask = 1<<lowRevBits - 1
)

func (l idList) append(m signedID) idList {
	rev, sub := uint64(m.id().Rev()), uint64(m.id().Sub())
	x := (rev>>lowRevBits<<subBits|sub)<<lowRevBits | rev&lowRevMask
	return binary.AppendUvarint(l, x<<1|uint64(m)>>63)
}

// at returns the ID that covers an offset, and the offsets at which it begins and ends.
func (l idList) at(offset int) (m signedID, begin, end int) {
	for offset > 0 && l[offset-1] >= 0x80 {
		offset--
	}
	x, n := binary.Uvarint(l[offset:])
	rev := x>>(1+lowRevBits+subBits)<<lowRevBits | x>>1&lowRevMask
	m = signedID(MakeID(int64(rev), int(x>>(1+lowRevBits)&MaxChanges)))
	if x&1 != 0 {
		m = -m
	}
	return m, offset, offset + n
}

// last returns the newest ID, and the list without it. The ID is 0 if the list is empty.
func (l idList) last() (m signedID, older idList) {
	if len(l) == 0 {
		return 0, nil
	}
	m, begin, _ := l.at(len(l) - 1)
	return m, l[:begin]
}

// all returns the IDs in ascending order.
func (l idList) all() iter.Seq[signedID] {
	return func(yield func(signedID) bool) {
		for offset := 0; offset < len(l); {
			m, _, end := l.at(offset)
			if !yield(m) {
				return
			}
			offset = end
		}
	}
}

// below returns the beginning of the list that has the IDs below id.
func (l idList) below(id ID) idList {
	return l[:sort.Search(len(l), func(offset int) bool {
		m, _, _ := l.at(offset)
		return m.id() >= id
	})]
}

// before returns the newest ID below id; 0 if there is none.
func (l idList) before(id ID) signedID {
	m, _ := l.below(id).last()
	return m
}

// compacted returns the beginning of the list that a compaction to floor removes. Later changes of the key do not
// affect it.
//
// The newest version at or below floor is kept, since a view at floor shows it. If it is a
// tombstone, it is kept only if its revision is floor, since a watch may still begin there (as in
// etcd's keyIndex.compact). If a transaction has changed the key twice in revision floor, both rows
// are kept.
func (l idList) compacted(floor int64) idList {
	below := l.below(MakeID(floor, 0))
	if len(below) < len(l) {
		if next, _, _ := l.at(len(below)); next.id().Rev() == floor {
			return below
		}
	}
	if newest, older := below.last(); !newest.tombstone() {
		return older
	}
	return below
}
