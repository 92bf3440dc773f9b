package sqlstore

import (
	"maps"
	"slices"
	"sort"
	"sync"

	"github.com/tidwall/btree"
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

// entry is what the index knows of one key. For the newest version it has everything except the
// value. So counts, lists of keys, comparisons and questions about leases read no row, if they are
// about the newest revision.
//
// Example: key "a" is put in revisions 2 and 5, deleted in 7, and put in 9:
//
//	head  = {ID 9, Create 9, Version 1}
//	older = [2, 5, -7]
//
// A view at revision 8 finds -7, which is the newest ID at or below 8. It is a tombstone, so "a"
// does not exist there. After a compaction to 6, older is [5, -7]: a view at 6 still needs 5.
//
// There is one entry for each key, so its size matters: 64 bytes and the key.
type entry struct {
	key  string
	head version
	// Invariant: older is not nil if and only if the entry is in keyIndex.compactible, or the
	// current compaction has not visited it yet. It is nil for a key that was put once: there is no
	// older version, and the newest is no tombstone.
	older *olderVersions
	only  [1]signedID // if older is inEntry: the only older version, or 0
}

// olderVersions has the IDs of all versions of a key but the newest.
type olderVersions struct {
	ids []signedID // ascending
}

// inEntry stands for at most one older version, which needs no object of its own. It never changes.
var inEntry = new(olderVersions)

func (e *entry) olderIDs() []signedID {
	switch {
	case e.older != nil && e.older != inEntry:
		return e.older.ids
	case e.only[0] != 0:
		return e.only[:]
	}
	return nil
}

// pushHead adds the newest version to the older ones.
func (e *entry) pushHead() {
	switch id := e.head.signedID(); len(e.olderIDs()) {
	case 0:
		e.older, e.only[0] = inEntry, id
	case 1:
		e.older = &olderVersions{[]signedID{e.only[0], id}}
	default:
		e.older.ids = append(e.older.ids, id)
	}
}

// setOlder replaces the older versions by a copy of ids, so that the memory of a long history is freed.
func (e *entry) setOlder(ids []signedID) {
	switch len(ids) {
	case 0:
		e.older, e.only[0] = inEntry, 0
	case 1:
		e.older, e.only[0] = inEntry, ids[0]
	default:
		e.older = &olderVersions{slices.Clone(ids)}
	}
}

// version is a row without its key and value.
type version struct {
	id      ID
	create  int64
	version int64 // 0: tombstone
	lease   int64
}

func (v version) signedID() signedID {
	if v.version == 0 {
		return signedID(-v.id)
	}
	return signedID(v.id)
}

// at returns the version that a view at rev shows. ok is false if the key does not exist there. If
// it is the newest version, v is complete. If it is an older one, only v.id is set, and the row
// must be read.
func (e *entry) at(rev int64) (v version, ok bool) {
	if e.head.id.Rev() <= rev {
		return e.head, e.head.version != 0
	}
	older := e.olderIDs()
	for i := len(older) - 1; i >= 0; i-- {
		if m := older[i]; m.id().Rev() <= rev {
			return version{id: m.id()}, !m.tombstone()
		}
	}
	return version{}, false
}

// keyIndex has an entry for each key that has any version left, in the order of the keys. Store.mu
// guards it.
type keyIndex struct {
	// tree has only pointers. As a map from keys to entries it would take three times the memory.
	tree *btree.BTreeG[*entry]
	// compactible has the entries that a compaction may have to change: those with more than one
	// version, or with a tombstone as the newest. So a compaction does not visit all keys.
	compactible []*entry
	liveKeys    int // number of keys whose newest version is not a tombstone
	// keysByLease has for each lease the keys whose newest version is attached to it.
	keysByLease map[int64]map[string]struct{}
	times       timeIndex
	ids         idRuns
}

func newKeyIndex() *keyIndex {
	tree := btree.NewBTreeGOptions(func(a, b *entry) bool { return a.key < b.key }, btree.Options{NoLocks: true})
	return &keyIndex{tree: tree, keysByLease: make(map[int64]map[string]struct{})}
}

// bytes estimates the memory of the index, for keys of 48 bytes.
func (x *keyIndex) bytes() int64 { return 128*int64(x.tree.Len()) + 8*int64(len(x.compactible)) }

// probes has entries that only carry a key into a search, so that it allocates nothing.
var probes = sync.Pool{New: func() any { return new(entry) }}

func (x *keyIndex) get(key string) *entry {
	probe := probes.Get().(*entry)
	defer probes.Put(probe)
	probe.key = key
	e, _ := x.tree.Get(probe)
	return e
}

// ascend calls fn for the keys that are not below from, in their order, until it returns false.
func (x *keyIndex) ascend(from string, fn func(key string, e *entry) bool) {
	x.tree.Ascend(&entry{key: from}, func(e *entry) bool { return fn(e.key, e) })
}

// add sets the newest version of key and returns the one before. e is the result of get.
func (x *keyIndex) add(e *entry, key string, v version) (prev version) {
	x.ids.add(v.id)
	if e == nil {
		e = &entry{key: key, head: v}
		x.tree.Set(e)
	} else {
		prev = e.head
		if e.older == nil {
			x.compactible = append(x.compactible, e)
		}
		e.pushHead()
		e.head = v
	}
	if v.version != 0 && prev.version == 0 {
		x.liveKeys++
	} else if v.version == 0 && prev.version != 0 {
		x.liveKeys--
	}
	if prev.lease != v.lease {
		x.removeLease(prev.lease, e.key)
		x.addLease(v.lease, e.key)
	}
	return prev
}

func (x *keyIndex) addLease(lease int64, key string) {
	if lease == 0 {
		return
	}
	keys := x.keysByLease[lease]
	if keys == nil {
		keys = make(map[string]struct{})
		x.keysByLease[lease] = keys
	}
	keys[key] = struct{}{}
}

func (x *keyIndex) removeLease(lease int64, key string) {
	if lease == 0 {
		return
	}
	delete(x.keysByLease[lease], key)
	if len(x.keysByLease[lease]) == 0 {
		delete(x.keysByLease, lease)
	}
}

// firstKept returns which of a key's n IDs, in ascending order, is the first that a compaction to
// floor keeps; n if it keeps none.
//
// The newest version at or below floor is kept, since a view at floor shows it. If it is a
// tombstone, it is kept only if its revision is floor, since a watch may still begin there (as in
// etcd's keyIndex.compact). If a transaction has changed the key twice in revision floor, both rows
// are kept.
func firstKept(n int, at func(int) signedID, floor int64) int {
	i := sort.Search(n, func(i int) bool { return at(i).id().Rev() >= floor })
	if i < n && at(i).id().Rev() == floor || i == 0 || at(i-1).tombstone() {
		return i
	}
	return i - 1
}

// idAt returns the ID of a version of e. The oldest is at 0, and the newest at len(e.olderIDs()).
func (e *entry) idAt(i int) signedID {
	if older := e.olderIDs(); i < len(older) {
		return older[i]
	}
	return e.head.signedID()
}

// before returns the ID of the newest version below id; 0 if there is none.
func (e *entry) before(id ID) signedID {
	n := sort.Search(len(e.olderIDs())+1, func(i int) bool { return e.idAt(i).id() >= id })
	if n == 0 {
		return 0
	}
	return e.idAt(n - 1)
}

// appendCompacted appends the IDs of the rows of e that a compaction to floor does not keep. Later changes of the key
// do not affect which these are.
func (e *entry) appendCompacted(ids []ID, floor int64) []ID {
	for i := range firstKept(len(e.olderIDs())+1, e.idAt, floor) {
		ids = append(ids, e.idAt(i).id())
	}
	return ids
}

// prune removes the versions from e that a compaction to floor does not keep. more is true if a later
// compaction may have to change e again, so that e must stay in compactible.
func (x *keyIndex) prune(e *entry, floor int64) (more bool) {
	older := e.olderIDs()
	keep := firstKept(len(older)+1, e.idAt, floor)
	if keep > len(older) {
		x.tree.Delete(e)
		e.older, e.only[0] = nil, 0
		return false
	}
	if keep > 0 {
		e.setOlder(older[keep:])
	}
	if len(e.olderIDs()) == 0 && e.head.version != 0 {
		e.older = nil
	}
	return e.older != nil
}

// load fills an empty index with the entries of a file.
func (x *keyIndex) load(entries map[string]*entry) {
	keys := slices.AppendSeq(make([]string, 0, len(entries)), maps.Keys(entries))
	slices.Sort(keys)
	for _, k := range keys {
		e := entries[k]
		x.tree.Load(e)
		if e.head.version != 0 {
			x.liveKeys++
			x.addLease(e.head.lease, k)
		}
		if e.older == nil && e.head.version == 0 {
			e.older = inEntry // this tombstone is at the compaction floor, or is not compacted yet
		}
		if e.older != nil {
			x.compactible = append(x.compactible, e)
		}
	}
}
