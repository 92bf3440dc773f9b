package memory

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// StallTime is how long a client may make no progress while others wait for the memory that it holds. In this
// time, a line of 256 kbit/s carries the 64 KiB that HTTP/2 sends ahead.
const StallTime = 2 * time.Second

// A Hold is small or large. Large ones leave an eighth of the pool, so that small ones never wait for them.
const (
	small = iota
	large
)

// Pool is memory that clients share. A goroutine that waits for it must hold none of it, so there is no deadlock.
//
//  1. A client gets more only while it holds less than is free. So one client takes at most half, and n clients
//     leave an (n+1)th.
//  2. Holds get their memory in the order in which they have asked, small and large ones separately.
//  3. While holds wait, the holders that have stalled are ended. Holds that have waited beside them have probably
//     stalled too, so the newest then come first.
type Pool struct {
	size atomic.Int64 // changes only under mu

	// mu guards the fields below, and those of holds and shares. It is locked last.
	mu        sync.Mutex
	used      [2]int64
	waiting   [2]list.List // of *Hold
	blocked   [2]bool      // the hold whose turn it is does not fit
	squeezed  bool         // it is a large one, and small ones are in its way
	shares    map[share]int64
	holders   map[*Hold]struct{} // holds with bytes and a Holder
	checking  bool               // checkStalls will run
	stalledAt time.Time          // when a holder was last ended
}

type share struct {
	client *Client
	class  int
}

// NewPool returns a pool of size bytes.
func NewPool(size int64) *Pool {
	p := &Pool{shares: make(map[share]int64), holders: make(map[*Hold]struct{})}
	p.size.Store(size)
	return p
}

// resize changes the size. While more than that is held, the holders that have stalled are ended.
func (p *Pool) resize(size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.size.Store(size)
	p.grantLocked()
	p.checkSoonLocked()
}

// isShortLocked reports whether memory is lacking.
func (p *Pool) isShortLocked() bool {
	return p.waiting[small].Len()+p.waiting[large].Len() > 0 || p.used[small]+p.used[large] > p.size.Load()
}

func (p *Pool) checkSoonLocked() {
	if !p.checking && p.isShortLocked() {
		p.checking = true
		time.AfterFunc(0, p.checkStalls)
	}
}

// Largest returns the most that one hold can have.
func (p *Pool) Largest() int64 {
	size := p.size.Load()
	return size - size/8
}

// IsPlenty reports whether a hold may grow a little only to save time. Together, such holds take a quarter at most.
func (p *Pool) IsPlenty() bool { return p.Used() < p.Largest()/4 }

// Used returns how many bytes are held.
func (p *Pool) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used[small] + p.used[large]
}

// Holder is a call or a connection whose client decides how long memory is held.
type Holder interface {
	// Client returns the connection whose share is used, or nil.
	Client() *Client
	// Stalled reports whether the client has made no progress for StallTime.
	Stalled() bool
	// End makes a stalled holder release its memory soon.
	End()
}

type holderKey struct{}

// WithHolder returns the context of a call whose memory h holds.
func WithHolder(ctx context.Context, h Holder) context.Context {
	return context.WithValue(ctx, holderKey{}, h)
}

// HoldFor returns an empty hold for the holder of ctx. Without a holder, it has no share and is never ended.
func (p *Pool) HoldFor(ctx context.Context) *Hold {
	h := &Hold{Pool: p}
	if holder, ok := ctx.Value(holderKey{}).(Holder); ok {
		h.Holder, h.Client = holder, holder.Client()
	}
	return h
}

// Hold is the memory of one request, answer or connection. Its methods may be called concurrently.
type Hold struct {
	Pool   *Pool
	Client *Client // nil: no share limits it
	Holder Holder  // nil: it cannot stall

	bytes   int64
	class   int
	wanted  int64
	granted func()
	turn    *list.Element // in Pool.waiting, or nil
}

// TryGrow adds n bytes if that needs no waiting.
func (h *Hold) TryGrow(n int64) bool {
	p := h.Pool
	p.mu.Lock()
	defer p.mu.Unlock()
	class := p.classOf(h.bytes + n)
	isNew, needed := h.bytes == 0 || class != h.class, n
	if isNew {
		needed += h.bytes
	}
	if isNew && p.blocked[class] || p.isOverShare(h, class) || needed > p.roomFor(class) {
		return false
	}
	h.setLocked(h.bytes+n, class)
	return true
}

// Ask waits for n bytes without blocking. The hold must be empty, and n at most Largest. granted runs on a new
// goroutine when the hold has the bytes. Close ends the waiting.
func (h *Hold) Ask(n int64, granted func()) {
	p := h.Pool
	p.mu.Lock()
	defer p.mu.Unlock()
	h.wanted, h.granted, h.class = n, granted, p.classOf(n)
	h.turn = p.waiting[h.class].PushBack(h)
	p.grantLocked()
	p.checkSoonLocked()
}

// Await is like Ask, but blocks. If ctx ends first, it returns the cause, and the hold is empty.
func (h *Hold) Await(ctx context.Context, n int64) error {
	granted := make(chan struct{})
	h.Ask(n, func() { close(granted) })
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
		h.Close()
		return context.Cause(ctx)
	}
}

// Release gives back n bytes, or all that the hold has if that is less.
func (h *Hold) Release(n int64) {
	h.Pool.mu.Lock()
	defer h.Pool.mu.Unlock()
	h.setLocked(max(h.bytes-n, 0), h.class)
	h.Pool.grantLocked()
}

// Close gives back all bytes, and ends the waiting of Ask. The hold can be used again.
func (h *Hold) Close() {
	p := h.Pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.turn != nil {
		p.waiting[h.class].Remove(h.turn)
		h.turn = nil
	}
	h.setLocked(0, h.class)
	p.grantLocked()
}

func (h *Hold) setLocked(bytes int64, class int) {
	p := h.Pool
	p.countLocked(share{h.Client, h.class}, -h.bytes)
	p.countLocked(share{h.Client, class}, bytes)
	h.bytes, h.class = bytes, class
	if bytes > 0 && h.Holder != nil {
		p.holders[h] = struct{}{}
	} else {
		delete(p.holders, h)
	}
}

func (p *Pool) countLocked(s share, n int64) {
	p.used[s.class] += n
	if s.client == nil || n == 0 {
		return
	}
	p.shares[s] += n
	if p.shares[s] == 0 {
		delete(p.shares, s)
	}
}

func (p *Pool) classOf(bytes int64) int {
	if bytes <= min(p.size.Load()/8, 1<<20) {
		return small
	}
	return large
}

// roomFor returns how many more bytes holds of a class may have.
func (p *Pool) roomFor(class int) int64 {
	free := p.size.Load() - p.used[small] - p.used[large]
	switch {
	case class == large:
		return min(free, p.Largest()-p.used[large])
	case p.squeezed:
		return min(free, p.size.Load()/8-p.used[small])
	}
	return free
}

// isOverShare reports whether the other holds of h's client have more than is free.
func (p *Pool) isOverShare(h *Hold, class int) bool {
	others := p.shares[share{h.Client, class}]
	if class == h.class {
		others -= h.bytes
	}
	return others > 0 && others > p.roomFor(class)
}

// grantLocked gives memory to the holds that wait, as far as it goes.
func (p *Pool) grantLocked() {
	p.blocked, p.squeezed = [2]bool{}, false
	for class := large; class >= small; class-- {
		queue := &p.waiting[class]
		turn, next := queue.Front(), (*list.Element).Next
		if turn != nil && time.Since(p.stalledAt) < 2*StallTime {
			turn, next = queue.Back(), (*list.Element).Prev
		}
		for turn != nil && !p.blocked[class] {
			h := turn.Value.(*Hold)
			turn = next(turn)
			p.offerLocked(h)
		}
	}
}

func (p *Pool) offerLocked(h *Hold) {
	needed := min(h.wanted, p.Largest()) // the pool may have shrunk since the hold has asked
	switch {
	case p.isOverShare(h, h.class):
	case needed > p.roomFor(h.class):
		p.blocked[h.class] = true
		if h.class == large {
			p.squeezed = p.used[large]+needed <= p.Largest()
		}
	default:
		p.waiting[h.class].Remove(h.turn)
		h.turn = nil
		h.setLocked(h.wanted, h.class)
		// Owner: the caller of Ask; ends at once. The goroutine that releases memory may hold any lock.
		go h.granted()
	}
}

// checkStalls ends the holders that have stalled. It runs again and again while memory is lacking.
func (p *Pool) checkStalls() {
	var holders []Holder
	p.mu.Lock()
	p.checking = p.isShortLocked()
	if p.checking {
		for h := range p.holders {
			holders = append(holders, h.Holder)
		}
		time.AfterFunc(StallTime/8, p.checkStalls)
	}
	p.mu.Unlock()
	for _, holder := range holders {
		if holder.Stalled() {
			p.mu.Lock()
			p.stalledAt = time.Now()
			p.mu.Unlock()
			holder.End()
		}
	}
}
