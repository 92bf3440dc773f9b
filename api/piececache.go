package api

import (
	"container/list"
	"context"
	"sync"
	"time"

	"limpet/internal/wait"
	"limpet/sqlstore"
)

const (
	// pieceShare is the size of the pieceCache, as a part of the memory for answers: one in pieceShare.
	pieceShare = 4
	// pieceOverhead is the memory of a cachedPiece besides its data.
	pieceOverhead = 400
	// activeTime is for how long a piece counts as being sent after its last use.
	activeTime = 20 * time.Millisecond
	// roomChecks is how often awaitRoom looks for room, with pauses of a quarter of activeTime.
	roomChecks = 40
)

// pieceKey identifies the encoding of a piece of events.
type pieceKey struct {
	first, last             sqlstore.ID
	span                    sqlstore.Span // empty if there is only one event
	prevKV, noPut, noDelete bool
	size                    int // less if a compaction has removed previous versions
}

// cachedPiece is the encoding of events that some clients have no room for yet.
type cachedPiece struct {
	key   pieceKey
	data  []byte // nil once it is evicted
	users int
	place *list.Element
	used  time.Time
}

// pieceCache keeps the events that wait for clients, once for all watchers. If it is full, it evicts the piece that
// has waited longest for a client to read. Its senders read it again if that ever happens. So no sender waits for
// memory that a stalled client holds.
type pieceCache struct {
	turn chan struct{} // holds one: see awaitRoom

	// mu guards the fields below, and those of the pieces.
	mu       sync.Mutex
	pieces   map[pieceKey]*cachedPiece
	order    list.List // of *cachedPiece, the most recently used first
	bytes    int64
	maxBytes int64 // a single piece may be larger
}

func newPieceCache(maxBytes int64) *pieceCache {
	return &pieceCache{pieces: make(map[pieceKey]*cachedPiece), maxBytes: maxBytes, turn: make(chan struct{}, 1)}
}

// join adds a user to the piece with a key. If there is none, it adds one with data, or returns nil if data is nil.
func (c *pieceCache) join(key pieceKey, data []byte) *cachedPiece {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pieces[key]
	if p == nil {
		if data == nil {
			return nil
		}
		p = &cachedPiece{key: key, data: data, used: time.Now()}
		c.pieces[key], p.place = p, c.order.PushFront(p)
		c.bytes += int64(cap(data) + pieceOverhead)
		for c.bytes > c.maxBytes && c.order.Len() > 1 {
			c.evictLocked(c.order.Back().Value.(*cachedPiece))
		}
	}
	p.users++
	return p
}

// data returns the bytes of p; nil if p is nil or evicted. The caller must not keep them while it waits.
func (c *pieceCache) data(p *cachedPiece) []byte {
	if p == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.order.MoveToFront(p.place) // does nothing if it is evicted
	p.used = time.Now()
	return p.data
}

// awaitRoom waits a while until a piece fits without evicting one that is being sent. Senders call it before they read
// an evicted piece again. Without it, many fast clients would evict each other's pieces after every few frames. The
// caller must call done when it has joined.
func (c *pieceCache) awaitRoom(ctx context.Context, size int) (done func()) {
	if !wait.Send(ctx.Done(), c.turn, struct{}{}) {
		return func() {}
	}
	for i := 0; i < roomChecks && !c.hasRoom(size); i++ {
		wait.Sleep(ctx.Done(), activeTime/4)
	}
	return func() { <-c.turn }
}

func (c *pieceCache) hasRoom(size int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := c.order.Back()
	if oldest == nil || c.bytes+int64(size) <= c.maxBytes {
		return true
	}
	return time.Since(oldest.Value.(*cachedPiece).used) > activeTime
}

// leave undoes join. p may be nil.
func (c *pieceCache) leave(p *cachedPiece) {
	if p == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.users--
	if p.users == 0 && p.data != nil {
		c.evictLocked(p)
	}
}

func (c *pieceCache) evictLocked(p *cachedPiece) {
	delete(c.pieces, p.key)
	c.order.Remove(p.place)
	c.bytes -= int64(cap(p.data) + pieceOverhead)
	p.data = nil
}
