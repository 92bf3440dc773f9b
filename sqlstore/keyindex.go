package sqlstore

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"limpet/internal/packed"
)

// DeletionBytes is about how much Stats.KeyBytes grows when a key is deleted. A compaction frees all of the key.
const DeletionBytes = 8

// version is a row without its key and value.
type version struct {
	id      ID
	create  int64
	version int64 // 0: tombstone
	lease   int64
}

func versionOf(r *Row) version {
	if r.Tombstone() {
		return version{id: r.ID}
	}
	return version{id: r.ID, create: r.Create, version: r.Version, lease: r.Lease}
}

func (v version) signedID() signedID {
	if v.version == 0 {
		return signedID(-v.id)
	}
	return signedID(v.id)
}

// entry has the versions of one key; zero if the index has none. It is valid until the index changes. For the
// newest version it has everything except the value. So counts, lists of keys, comparisons and questions about leases
// read no row, if they are about the newest revision.
//
// Example: key "a" is put in revisions 2 and 5, deleted in 7, and put in 9:
//
//	head = {ID 9, Create 9, Version 1}
//	ids  = [2, 5, -7, 9]
//
// A view at revision 8 finds -7, which is the newest ID at or below 8. It is a tombstone, so "a"
// does not exist there. After a compaction to 6, ids is [5, -7, 9]: a view at 6 still needs 5.
//
// An entry is stored as below, so that a new version changes only its end. Of the three numbers, those at the end that
// are 0 are left out. A tombstone has none.
//
//	bytes    ids
//	uvarint  head.version - 1
//	uvarint  revision of the head - head.create
//	uvarint  head.lease
//	byte     length of these three numbers
type entry struct {
	head  version
	ids   idList
	size  int          // of the stored entry
	place packed.Place // only get sets it
}

// appendHead appends the end of a stored entry, from the ID of the head on.
func appendHead(b []byte, head version) []byte {
	b = idList(b).append(head.signedID())
	begin, end := len(b), len(b)
	if head.version != 0 {
		for _, n := range [...]int64{head.version - 1, head.id.Rev() - head.create, head.lease} {
			b = binary.AppendUvarint(b, uint64(n))
			if n != 0 {
				end = len(b)
			}
		}
	}
	return append(b[:end], byte(end-begin))
}

func splitEntry(stored []byte) (ids idList, numbers []byte) {
	end := len(stored) - 1
	begin := end - int(stored[end])
	return stored[:begin], stored[begin:end]
}

func (e *entry) decode(stored []byte) {
	ids, numbers := splitEntry(stored)
	id, _ := ids.last()
	e.head, e.ids, e.size = version{id: id.id()}, ids, len(stored)
	if id.tombstone() {
		return
	}
	var n [3]int64
	for i := 0; len(numbers) > 0; i++ {
		x, size := binary.Uvarint(numbers)
		n[i], numbers = int64(x), numbers[size:]
	}
	e.head.version, e.head.create, e.head.lease = n[0]+1, id.id().Rev()-n[1], n[2]
}

// isCompactible reports whether a stored entry has more than one version, or a tombstone.
func isCompactible(stored []byte) bool {
	ids, _ := splitEntry(stored)
	oldest, _, end := ids.at(0)
	return end < len(ids) || oldest.tombstone()
}

// at returns the version that a view at rev shows. ok is false if the key does not exist there. If
// it is the newest version, v is complete. If it is an older one, only v.id is set, and the row
// must be read.
func (e *entry) at(rev int64) (v version, ok bool) {
	if e.head.id.Rev() <= rev {
		return e.head, e.head.version != 0
	}
	id := e.ids.before(MakeID(rev+1, 0))
	return version{id: id.id()}, id > 0
}

// keyIndex has an entry for each key that has any version left, in the order of the keys. memState.mu
// guards it.
type keyIndex struct {
	entries  *packed.Map // the compactible ones are marked, so that a compaction does not visit all keys
	liveKeys int         // number of keys whose newest version is not a tombstone
	// leased has the keys whose newest version is attached to a lease, as leasedKey returns them, without values.
	leased *packed.Map
	times  timeIndex
	ids    idRuns
	head   [64]byte // room for appendHead

	rests restCounts // has a mutex of its own

	copyBytes int64 // sum of copyBytes for all entries
	// lastLeap is the newest put whose version and creation do not follow from the put before; 0 if there is none.
	// Only an import or a salvage leaves such rows.
	lastLeap ID

	hasLostValues bool // it was built from an image with values that its member had lost
}

func newKeyIndex() *keyIndex {
	return &keyIndex{entries: packed.New(isCompactible), leased: packed.New(nil)}
}

// copyBytes returns the memory that is set aside for a copy of a long key. The index may have only its last bytes,
// but a large commit and the history keep whole keys.
func copyBytes(key string) int64 { return max(int64(len(key))-1<<10, 0) }

// bytes returns the memory of the index.
func (x *keyIndex) bytes() int64 {
	const runBytes, blockBytes = 24, 32 // of an idRun, and of a timeBlock
	lists := runBytes*cap(x.ids.runs) + blockBytes*cap(x.times.blocks)
	return x.entries.Bytes() + x.leased.Bytes() + x.copyBytes + int64(lists)
}

func (x *keyIndex) get(key string) (e entry) {
	var stored []byte
	if stored, e.place = x.entries.Find(key); stored != nil {
		e.decode(stored)
	}
	return e
}

// derive returns an older version of an entry without its lease, by counting the later ones. If that is not possible,
// as after a deletion of the key, only the ID is set.
func (x *keyIndex) derive(e *entry, id ID) version {
	if id < x.lastLeap {
		return version{id: id}
	}

	v := version{id: id, create: e.head.create, version: e.head.version}
	for later, older := e.ids.last(); later.id() > id; later, older = older.last() {
		if later.tombstone() || e.head.version-v.version == maxDerived {
			return version{id: id}
		}
		v.version--
	}
	return v
}

// maxDerived is how many later versions derive counts at most. Reading the row is then faster.
const maxDerived = 100

// ascend calls fn for the keys that are not below from, in their order, until it returns false. fn must not keep its
// arguments.
func (x *keyIndex) ascend(from string, fn func(key []byte, e *entry) bool) {
	e := new(entry)
	x.entries.Ascend(from, func(key, stored []byte) bool {
		e.decode(stored)
		return fn(key, e)
	})
}

// eachEntry is keyIndex.ascend for a caller that does not hold mu. fn runs under mu, which is released after each
// indexChunk keys. A long key counts as several.
func (m *memState) eachEntry(from string, fn func(key []byte, e *entry) bool) {
	for more := true; more; {
		more = false
		n := 0
		m.mu.RLock()
		m.index.ascend(from, func(key []byte, e *entry) bool {
			if n >= indexChunk {
				from, more = string(key), true
				return false
			}
			n += 1 + len(key)>>10
			return fn(key, e)
		})
		m.mu.RUnlock()
	}
}

// add sets the newest version of key and returns the one before. e is the result of get.
func (x *keyIndex) add(e entry, key string, v version) (prev version) {
	x.ids.add(v.id)
	x.setHead(&e, key, v)
	if e.head.lease != v.lease {
		x.removeLease(e.head.lease, key)
		x.addLease(v.lease, key)
	}
	return e.head
}

// setHead is add without the changes of ids and leased.
func (x *keyIndex) setHead(e *entry, key string, v version) {
	isUpdate := v.version != 0 && e.head.version != 0
	if isUpdate && (v.version != e.head.version+1 || v.create != e.head.create) {
		x.lastLeap = max(x.lastLeap, v.id)
	}

	head := appendHead(x.head[:0], v)
	if e.size == 0 {
		x.entries.Insert(e.place, key, head)
		x.copyBytes += copyBytes(key)
	} else {
		x.entries.Splice(e.place, len(e.ids), e.size, head)
	}
	if v.version != 0 && e.head.version == 0 {
		x.liveKeys++
	} else if v.version == 0 && e.head.version != 0 {
		x.liveKeys--
	}
}

// leaseBytes is the length of the lease at the beginning of a leasedKey.
const leaseBytes = 8

func leasedKey(lease int64, key string) string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, leaseBytes+len(key)), uint64(lease))
	return stringOf(append(b, key...))
}

func (x *keyIndex) addLease(lease int64, key string) {
	if lease != 0 {
		x.leased.Set(leasedKey(lease, key), nil)
	}
}

func (x *keyIndex) removeLease(lease int64, key string) {
	if lease != 0 {
		x.leased.Remove(leasedKey(lease, key))
	}
}

// ascendLease is like ascend for the keys that are attached to a lease.
func (x *keyIndex) ascendLease(lease int64, from string, fn func(key []byte) bool) {
	from = leasedKey(lease, from)
	x.leased.Ascend(from, func(key, _ []byte) bool {
		return strings.HasPrefix(stringOf(key), from[:leaseBytes]) && fn(key[leaseBytes:])
	})
}

// ascendCompacted calls fn for some keys, beginning at from, with the IDs below end that a compaction to floor removes.
// It returns the key at which to go on; "" after the last one. fn must not keep its arguments.
func (x *keyIndex) ascendCompacted(from string, floor int64, end ID, fn func(key []byte, ids idList)) (next string) {
	const chunkBytes = 16 << 10 // the caller holds a lock
	bytes := 0
	x.entries.AscendMarked(from, func(key, stored []byte) bool {
		if bytes >= chunkBytes {
			next = string(key)
			return false
		}
		ids, _ := splitEntry(stored)
		if oldest, _, _ := ids.at(0); oldest.id() < end {
			fn(key, ids.compacted(floor).below(end))
		}
		bytes += len(key) + len(stored)
		return true
	})
	return next
}

// lowestCompacted returns the rows below end that a compaction to floor removes, in ascending order. end is endOfIDs
// if these are all. The result takes up to room bytes, or a 32nd of the index's memory if that is more. So a larger
// index needs no more calls.
func (x *keyIndex) lowestCompacted(mu *sync.RWMutex, floor, room int64) (rows []ID, end ID) {
	const idBytes = 8
	end = endOfIDs
	for from, more := "", true; more; more = from != "" {
		mu.RLock()
		most := max(int(max(x.bytes()/32, room)/idBytes), minPlannedRows)
		from = x.ascendCompacted(from, floor, end, func(_ []byte, ids idList) {
			for id := range ids.all() {
				if id.id() >= end {
					return
				}
				if rows = append(rows, id.id()); len(rows) >= most {
					slices.Sort(rows)
					rows, end = rows[:most/2], rows[most/2]
				}
			}
		})
		mu.RUnlock()
	}
	slices.Sort(rows)
	return rows, end
}

// prune removes the versions below end that a compaction to floor removes.
func (x *keyIndex) prune(mu *sync.RWMutex, floor int64, end ID) {
	type cut struct {
		key  string
		size int // of the oldest IDs in its idList
	}
	var cuts []cut
	for from, more := "", true; more; more = from != "" {
		mu.Lock()
		from = x.ascendCompacted(from, floor, end, func(key []byte, ids idList) {
			if len(ids) > 0 {
				cuts = append(cuts, cut{string(key), len(ids)})
			}
		})
		for _, c := range cuts {
			if e := x.get(c.key); c.size == len(e.ids) {
				x.entries.Remove(c.key)
				x.copyBytes -= copyBytes(c.key)
			} else {
				x.entries.Splice(e.place, 0, c.size, nil)
			}
		}
		mu.Unlock()
		cuts = slices.Delete(cuts, 0, len(cuts))
	}
}

// dropBelow ends a compaction to floor.
func (x *keyIndex) dropBelow(floor int64) {
	x.times.dropBelow(floor)
	x.ids.dropBelow(MakeID(floor, 0))
}
