package sqlstore

import "sync"

const (
	// keptRests is how many lists in pages may run at a time without counting again.
	keptRests = 16
	// minRestKeys is the size of the smallest rest that is worth a place.
	minRestKeys = 1000
	// maxRestBytes limits the two keys of a rest.
	maxRestBytes = 2 << 10
)

// rest is what remains of a list after a page: the keys in [from, end) at a revision.
type rest struct {
	rev       int64
	from, end string
}

// restCounts has the numbers of keys that remain after the latest pages. The answer to each page has that number, so a
// list in pages would otherwise take quadratic time. A revision never changes, so no number becomes wrong. It is safe
// for concurrent use.
type restCounts struct {
	mu     sync.Mutex
	rests  [keptRests]rest
	counts [keptRests]int // 0: the place is empty
	next   int            // the place that is used next
}

// restCounts returns the counts of the present index. They go away with it, since it may be replaced for being wrong.
func (m *memState) restCounts() *restCounts {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return &m.index.rests
}

// take returns the number of keys in r if it is known, and frees its place.
func (c *restCounts) take(r rest) (count int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.rests {
		if c.counts[i] > 0 && c.rests[i] == r {
			count = c.counts[i]
			c.counts[i], c.next = 0, i
			return count, true
		}
	}
	return 0, false
}

// add notes how many keys follow lastKey, up to end.
func (c *restCounts) add(rev int64, lastKey, end string, count int) {
	if count < minRestKeys || len(lastKey)+len(end) > maxRestBytes {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for i := 0; i < keptRests && c.counts[c.next] > 0; i++ { // without an empty place, this ends where it began
		c.next = (c.next + 1) % keptRests
	}
	c.rests[c.next], c.counts[c.next] = rest{rev, lastKey + "\x00", end}, count
	c.next = (c.next + 1) % keptRests
}
