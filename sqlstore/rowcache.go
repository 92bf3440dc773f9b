package sqlstore

import (
	"bytes"
	"slices"
	"sync"
)

// rowCache keeps rows that were read from SQLite, up to a number of bytes. Rows never change, so no
// entry ever becomes wrong, and rows of compacted versions are evicted like others. The oldest row
// is evicted first, unless it was used since it was last considered. That is close to LRU and needs
// only one bit a row. It is safe for concurrent use.
type rowCache struct {
	mu       sync.Mutex
	rows     map[ID]*cachedRow
	queue    []ID // in the order in which rows are considered for eviction
	bytes    int64
	maxBytes int64
	declined [1 << declinedBits]uint32 // hashes of the IDs that offer has declined lately
}

const declinedBits = 12

// cachedSize returns the memory of a row in the cache: with its two structs, and its place in map and queue.
func cachedSize(r *Row) int64 { return int64(len(r.Key)+cap(r.Value)) + 176 }

type cachedRow struct {
	row  *Row
	used bool // since it was added, or was last considered for eviction
}

func newRowCache(maxBytes int64) *rowCache {
	return &rowCache{rows: make(map[ID]*cachedRow), maxBytes: maxBytes}
}

func (c *rowCache) get(id ID) *Row {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.rows[id]
	if e == nil {
		return nil
	}
	e.used = true
	return e.row
}

// getAll puts the requested rows that the cache has into out, until they have taken room bytes. It returns the other
// requests in the memory of want, and the room that is left.
func (c *rowCache) getAll(want []rowRequest, out []*Row, room int64) (others []rowRequest, left int64) {
	others = want[:0]
	for chunk := range slices.Chunk(want, indexChunk) {
		c.mu.Lock()
		for _, w := range chunk {
			e := c.rows[w.id]
			if e == nil || room <= 0 {
				others = append(others, w)
				continue
			}
			e.used = true
			out[w.pos] = e.row
			room -= e.row.size()
		}
		c.mu.Unlock()
	}
	return others, room
}

// addBefore adds r, unless the rows that the caller adds next would evict it, if they have about its size.
func (c *rowCache) addBefore(r *Row, nextRows int) {
	if int64(nextRows)*cachedSize(r) < c.maxBytes {
		c.add(r)
	}
}

// offer adds r with a copy of its value if the cache has room, or if the row was offered a short while ago. So rows
// that are read only once evict no others, and then cost no allocation.
func (c *rowCache) offer(r *Row) {
	size, hash := r.size(), mix(uint64(r.ID))
	// With more places than the cache has rows of this size, it would take rows that are evicted before their next use.
	places := min(max(c.maxBytes/size, 1), 1<<declinedBits)
	c.mu.Lock()
	place := &c.declined[hash%uint64(places)]
	isWanted := c.bytes+2*size <= c.maxBytes || *place == uint32(hash>>32)
	*place = uint32(hash >> 32)
	c.mu.Unlock()
	if isWanted {
		copied := *r
		copied.Value = bytes.Clone(r.Value)
		c.add(&copied)
	}
}

func (c *rowCache) add(r *Row) {
	// A larger row would evict much of the cache for a single reader.
	if cachedSize(r) > c.maxBytes/8 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rows[r.ID] != nil {
		return
	}
	c.rows[r.ID] = &cachedRow{row: r}
	c.queue = append(c.queue, r.ID)
	c.bytes += cachedSize(r)
	for c.bytes > c.maxBytes {
		id := c.queue[0]
		c.queue = c.queue[1:]
		e := c.rows[id]
		if e.used {
			e.used = false
			c.queue = append(c.queue, id)
			continue
		}
		delete(c.rows, id)
		c.bytes -= cachedSize(e.row)
	}
}
