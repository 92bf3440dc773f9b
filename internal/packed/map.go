// Package packed is a sorted map from keys to values that takes little more memory than the bytes in which its keys
// differ, and its values.
//
// The items are packed into leaves: runs of bytes without pointers, which the collector does not scan. Each key
// leaves out the prefix that it shares with the key before it. A leaf is allocated to fit, so free room costs nothing.
//
// Invariants:
//  1. A leaf has the keys from its low bound up to that of the next leaf. The first bound is "".
//  2. Only the first leaf may be empty.
//  3. Neighbours in a group are merged if they fit into one leaf. So leaves are half full on average, in whatever
//     order the keys come and go.
package packed

import (
	"slices"
	"sort"
)

const (
	// maxGroupLeaves bounds how many leaves move when one is split.
	maxGroupLeaves = 128
	// spareLeaves is by how many leaves a group grows.
	spareLeaves = 8
)

// Map is the sorted map. Several goroutines may read it while none changes it.
type Map struct {
	groups   [][]leaf // ascending; none is empty
	isMarked func(value []byte) bool
	free     freeList
	bytes    int64 // sum of the costs of all leaves
}

// New returns an empty map. isMarked selects the items that AscendMarked visits; nil: none.
func New(isMarked func(value []byte) bool) *Map {
	m := &Map{groups: [][]leaf{{{}}}, isMarked: isMarked}
	m.bytes = m.groups[0][0].cost()
	return m
}

// Bytes returns the memory of the map. It is rounded up so that it also holds for a map that got the same items in
// another order.
func (m *Map) Bytes() int64 { return m.bytes }

// Place says where a key is, or where it belongs. It is valid until the map changes.
type Place struct {
	group, leaf int
	spot
}

// Find returns the value of key, nil if there is none. The value is valid until the map changes.
func (m *Map) Find(key string) (value []byte, at Place) {
	at.group = sort.Search(len(m.groups), func(i int) bool { return m.groups[i][0].low > key }) - 1
	group := m.groups[at.group]
	at.leaf = sort.Search(len(group), func(i int) bool { return group[i].low > key }) - 1
	value, at.spot = group[at.leaf].seek(key)
	return value, at
}

// Insert adds a key that Find has not found.
func (m *Map) Insert(at Place, key string, value []byte) {
	l := m.edit(at)
	l.insert(&m.free, at.spot, key, value)
	l.marked += m.countMark(value)
	m.endEdit(at)
}

// Splice replaces the bytes [from, to) of a value that Find has found. It does not move the bytes before from, so
// appending to a long value is cheap.
func (m *Map) Splice(at Place, from, to int, with []byte) {
	l := m.edit(at)
	l.marked -= m.countMark(l.valueAt(at.offset))
	l.spliceValue(&m.free, at.offset, from, to, with)
	l.marked += m.countMark(l.valueAt(at.offset))
	m.endEdit(at)
}

// Set adds a key or replaces its value. It reports whether the key is new.
func (m *Map) Set(key string, value []byte) (isNew bool) {
	old, at := m.Find(key)
	if old == nil {
		m.Insert(at, key, value)
	} else {
		m.Splice(at, 0, len(old), value)
	}
	return old == nil
}

// Remove removes a key, and reports whether the map had it.
func (m *Map) Remove(key string) bool {
	value, at := m.Find(key)
	if value == nil {
		return false
	}
	l := m.edit(at)
	l.marked -= m.countMark(value)
	l.remove(&m.free, at.spot, key)
	m.endEdit(at)
	return true
}

// MostBetween returns an upper bound for the number of keys in [from, end), without reading them. An empty end means
// all keys from from on.
func (m *Map) MostBetween(from, end string) int {
	_, first := m.Find(from)
	last := Place{group: len(m.groups) - 1, leaf: len(m.groups[len(m.groups)-1]) - 1}
	if end != "" {
		_, last = m.Find(max(from, end))
	}

	leaves := last.leaf + 1 - first.leaf
	for _, group := range m.groups[first.group:last.group] {
		leaves += len(group)
	}
	return leaves * maxLeafItems
}

// Ascend calls fn for the keys that are not below from, in their order, until it returns false. fn must not keep its
// arguments, nor change the map.
func (m *Map) Ascend(from string, fn func(key, value []byte) bool) { m.ascend(from, false, fn) }

// AscendMarked is Ascend for the marked items. It does not read the leaves that have none.
func (m *Map) AscendMarked(from string, fn func(key, value []byte) bool) {
	m.ascend(from, true, func(key, value []byte) bool { return m.countMark(value) == 0 || fn(key, value) })
}

func (m *Map) ascend(from string, skipUnmarked bool, fn func(key, value []byte) bool) {
	_, at := m.Find(from)
	key := make([]byte, 0, 128)
	for ; at.group < len(m.groups); at.group, at.leaf = at.group+1, 0 {
		for group := m.groups[at.group]; at.leaf < len(group); at.leaf, at.offset = at.leaf+1, 0 {
			l := &group[at.leaf]
			if skipUnmarked && l.marked == 0 {
				continue
			}
			if at.offset > 0 {
				key = append(key[:0], from[:at.sharedBefore]...)
			} else {
				key = append(key[:0], l.low...)
			}
			for at.offset < len(l.data) {
				shared, suffix, value, end := l.item(at.offset)
				key = append(key[:shared], l.data[suffix:value]...)
				if !fn(key, l.data[value:end:end]) {
					return
				}
				at.offset = end
			}
		}
	}
}

func (m *Map) countMark(value []byte) int32 {
	if m.isMarked != nil && m.isMarked(value) {
		return 1
	}
	return 0
}

// edit returns a leaf to change. endEdit must follow.
func (m *Map) edit(at Place) *leaf {
	l := &m.groups[at.group][at.leaf]
	m.bytes -= l.cost()
	return l
}

// endEdit restores the invariants after a leaf has changed.
func (m *Map) endEdit(at Place) {
	g, first := at.group, at.leaf
	end := first + 1
	l := &m.groups[g][first]
	if l.count == 0 && (g > 0 || first > 0) {
		m.removeLeaf(g, first)
		end = first
	} else {
		m.bytes += l.cost()
	}
	for i := first; i < end; i++ {
		for ; m.groups[g][i].isTooLarge(); end++ {
			m.split(g, i)
		}
	}
	for i := min(end, len(m.groups[g])-1); i >= max(first, 1); i-- {
		if m.groups[g][i-1].hasRoomFor(&m.groups[g][i]) {
			m.merge(g, i)
		}
	}
	switch group := m.groups[g]; {
	case len(group) == 0:
		m.groups = slices.Delete(m.groups, g, g+1)
	case len(group) > maxGroupLeaves:
		half := len(group) / 2
		m.groups[g] = slices.Clone(group[:half])
		m.groups = slices.Insert(m.groups, g+1, slices.Clone(group[half:]))
	}
}

// split moves the upper half of leaf i of a group into a new leaf.
func (m *Map) split(g, i int) {
	l := &m.groups[g][i]
	m.bytes -= l.cost()
	upper := l.split(&m.free, m.countMark)
	m.bytes += l.cost() + upper.cost()
	group := m.groups[g]
	if len(group) == cap(group) { // Insert would double it
		group = append(make([]leaf, 0, len(group)+spareLeaves), group...)
	}
	m.groups[g] = slices.Insert(group, i+1, upper)
}

// merge moves the items of leaf i of a group into the leaf before it.
func (m *Map) merge(g, i int) {
	l, upper := &m.groups[g][i-1], &m.groups[g][i]
	m.bytes -= l.cost() + upper.cost()
	l.merge(&m.free, upper)
	m.bytes += l.cost()
	m.removeLeaf(g, i)
}

func (m *Map) removeLeaf(g, i int) {
	group := slices.Delete(m.groups[g], i, i+1)
	if cap(group) > len(group)+3*spareLeaves {
		group = slices.Clone(group)
	}
	m.groups[g] = group
}
