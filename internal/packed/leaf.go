package packed

import "encoding/binary"

const (
	// A search reads a leaf from its start, so these bound its time. Only a leaf with one item may have more bytes.
	maxLeafItems = 32
	maxLeafBytes = 2048
	// leafOverhead is the size of a leaf in its group, with its share of the group's free room.
	leafOverhead = 64
)

// leaf has items in the order of their keys, one after the other:
//
//	uvarint  shared: length of the longest prefix that the key shares with the key before it, or with low
//	uvarint  length of the suffix
//	uvarint  length of the value
//	bytes    suffix: the rest of the key
//	bytes    value
//
// Example: with low "/p", the keys "/pods/a" and "/pods/b" have shared 2 and 6, and the suffixes "ods/a" and "b".
type leaf struct {
	low           string // no key of the leaf is below it
	data          []byte
	count, marked int32 // number of all items, and of the marked ones
}

// spot is the offset of the first item that is not below a key.
type spot struct {
	offset int
	// The key shares so many bytes with the item before offset, and with the item at offset if that is another key.
	sharedBefore, sharedAfter int
}

// item decodes the item at an offset. suffix, value and end are offsets.
func (l *leaf) item(offset int) (shared, suffix, value, end int) {
	var n [3]int
	for i := range n {
		x, size := uint64(l.data[offset]), 1
		if x >= 0x80 {
			x, size = binary.Uvarint(l.data[offset:])
		}
		n[i] = int(x)
		offset += size
	}
	return n[0], offset, offset + n[1], offset + n[1] + n[2]
}

func (l *leaf) valueAt(offset int) []byte {
	_, _, value, end := l.item(offset)
	return l.data[value:end]
}

func appendHeader(b []byte, shared, suffixLen, valueLen int) []byte {
	b = binary.AppendUvarint(b, uint64(shared))
	b = binary.AppendUvarint(b, uint64(suffixLen))
	return binary.AppendUvarint(b, uint64(valueLen))
}

// seek returns the value of key, nil if there is none. It builds no key: an item that shares more with its
// predecessor than key does is below key, and one that shares less is above it.
func (l *leaf) seek(key string) ([]byte, spot) {
	data, offset := l.data, 0
	matched := CommonPrefix(l.low, key)
	for offset < len(data) {
		h := data[offset : offset+3]
		shared, suffix := int(h[0]), offset+3
		value := suffix + int(h[1])
		end := value + int(h[2])
		if h[0]|h[1]|h[2] >= 0x80 { // rare, and a call for each item would double the time of a search
			shared, suffix, value, end = l.item(offset)
		}
		if shared < matched {
			return nil, spot{offset, matched, shared}
		}
		if shared == matched {
			i, n := suffix, matched
			for i < value && n < len(key) && data[i] == key[n] {
				i, n = i+1, n+1
			}
			switch {
			case i == value && n == len(key):
				return data[value:end:end], spot{offset, matched, n}
			case n == len(key), i < value && data[i] > key[n]:
				return nil, spot{offset, matched, n}
			}
			matched = n
		}
		offset = end
	}
	return nil, spot{offset, matched, 0}
}

// CommonPrefix returns the length of the longest prefix that a and b share.
func CommonPrefix(a, b string) int {
	n := 0
	for limit := min(len(a), len(b)); n+8 <= limit && a[n:n+8] == b[n:n+8]; {
		n += 8
	}
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

func (l *leaf) insert(free *freeList, at spot, key string, value []byte) {
	b := appendHeader(make([]byte, 0, 256), at.sharedBefore, len(key)-at.sharedBefore, len(value))
	b = append(b, key[at.sharedBefore:]...)
	b = append(b, value...)
	b, to := l.appendRecoded(b, at.offset, at.sharedAfter, key)
	l.data = free.splice(l.data, at.offset, to, b)
	l.count++
}

func (l *leaf) remove(free *freeList, at spot, key string) {
	_, _, _, next := l.item(at.offset)
	b, to := l.appendRecoded(make([]byte, 0, 256), next, l.sharedAtMost(next, at.sharedBefore), key)
	l.data = free.splice(l.data, at.offset, to, b)
	l.count--
}

func (l *leaf) spliceValue(free *freeList, offset, from, to int, with []byte) {
	shared, suffix, value, end := l.item(offset)
	l.data = free.splice(l.data, value+from, value+to, with)
	header := appendHeader(make([]byte, 0, 32), shared, value-suffix, end-value-(to-from)+len(with))
	l.data = free.splice(l.data, offset, suffix, header)
}

// sharedAtMost returns the shared length of the item at offset, but at most limit.
func (l *leaf) sharedAtMost(offset, limit int) int {
	if offset == len(l.data) {
		return 0
	}
	shared, _, _, _ := l.item(offset)
	return min(shared, limit)
}

// appendRecoded appends a new beginning for the item at offset, with which it shares another number of bytes. The
// item goes on at rest. before is a key that has the prefix which the item leaves out now.
func (l *leaf) appendRecoded(b []byte, offset, shared int, before string) (_ []byte, rest int) {
	if offset == len(l.data) {
		return b, offset
	}
	was, suffix, value, end := l.item(offset)
	b = appendHeader(b, shared, was+value-suffix-shared, end-value)
	if shared < was {
		return append(b, before[shared:was]...), suffix
	}
	return b, suffix + shared - was
}

func (l *leaf) isTooLarge() bool {
	return l.count > maxLeafItems || l.count > 1 && len(l.data) > maxLeafBytes
}

func (l *leaf) hasRoomFor(upper *leaf) bool {
	return l.count+upper.count <= maxLeafItems && len(l.data)+len(upper.data) <= maxLeafBytes
}

// split keeps the first items, up to half of what a leaf may have, and returns a leaf with the others. Two such
// halves fit into one leaf, so keys that come in ascending order leave full leaves.
func (l *leaf) split(free *freeList, countMark func(value []byte) int32) leaf {
	key := append(make([]byte, 0, 256), l.low...)
	var count, marked int32
	for offset := 0; ; {
		shared, suffix, value, end := l.item(offset)
		key = append(key[:shared], l.data[suffix:value]...)
		isFull := count == maxLeafItems/2 || end > maxLeafBytes/2
		if count > 0 && isFull {
			upper := leaf{low: string(key[:shared+1]), count: l.count - count, marked: l.marked - marked}
			b, rest := l.appendRecoded(make([]byte, 0, 32), offset, shared+1, "")
			upper.data = free.concat(b, l.data[rest:])
			l.data = free.splice(l.data, offset, len(l.data), nil)
			l.count, l.marked = count, marked
			return upper
		}
		count++
		marked += countMark(l.data[value:end])
		offset = end
	}
}

// merge appends the items of the next leaf.
func (l *leaf) merge(free *freeList, upper *leaf) {
	_, at := l.seek(upper.low)
	b, rest := upper.appendRecoded(make([]byte, 0, 256), 0, upper.sharedAtMost(0, at.sharedBefore), upper.low)
	merged := free.concat(l.data, b, upper.data[rest:])
	free.add(l.data)
	free.add(upper.data)
	l.data = merged
	l.count += upper.count
	l.marked += upper.marked
}

// cost returns the memory of the leaf, or more: after another order of changes, its items may be in leaves that are
// half full, and that the allocator has rounded up by an eighth.
func (l *leaf) cost() int64 {
	const whole = maxLeafBytes
	fill := min(max(len(l.data), int(l.count)*whole/maxLeafItems, whole/2), whole)
	overhead := int64(leafOverhead + (len(l.low)+15)&^15)
	return int64(max(cap(l.data), len(l.data)+len(l.data)/8)) + overhead*int64(fill)/(whole/2)
}
