package memory

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"limpet/internal/wait"
)

// Reasons for Budget.OnRefused.
const (
	RefusedConnection = "connection"      // a new connection was closed, or one that had borrowed from the keys
	RefusedCall       = "call"            // a new call has failed
	ClosedIdle        = "idle_connection" // a connection was closed to make room for others
	EndedStalled      = "stalled"         // a stalled call or connection was ended for others
)

// Budget is the memory for clients. Requests and answers wait for theirs. Connections and calls cannot wait,
// since they are there already. They displace idle connections, or are refused.
type Budget struct {
	Requests, Answers *Pool
	// OnRefused is called for each client that loses something for lack of memory. Set it before the first use.
	// It must not block.
	OnRefused func(reason string)

	// HasFixedAnswers keeps Borrow from changing the size of Answers. Set it before the first use.
	HasFixedAnswers bool

	plan       Plan
	size       atomic.Int64  // for connections: the planned bytes and the loan
	borrowing  chan struct{} // holds one: connections have begun to use the loan, or may get more
	delayed    atomic.Int64  // number of connections that Pace holds back
	used       atomic.Int64
	makingRoom atomic.Bool

	// mu guards the fields below, and the close of each client.
	mu        sync.Mutex
	clients   map[*Client]struct{}
	encrypted map[*Client]struct{} // the clients with TLS
	evictions []eviction
}

// NewBudget returns the budget of a plan.
func NewBudget(p Plan) *Budget {
	b := &Budget{
		Requests: NewPool(p.Requests), Answers: NewPool(p.Answers), OnRefused: func(string) {},
		plan: p, borrowing: make(chan struct{}, 1), clients: make(map[*Client]struct{}),
		encrypted: make(map[*Client]struct{}),
	}
	b.size.Store(p.Connections)
	return b
}

// Used returns how many bytes of Plan.Connections are in use.
func (b *Budget) Used() int64 { return b.used.Load() }

// IsRoomy reports whether connections may use memory that only makes them faster.
func (b *Budget) IsRoomy() bool { return b.used.Load() < b.size.Load()/2 }

// IsPlenty is like IsRoomy, for memory that one connection could take in any amount.
func (b *Budget) IsPlenty() bool { return b.used.Load() < b.size.Load()/4 }

// HasRoomToStay reports whether a call may begin that lasts as long as its client likes, such as a watch. Such
// calls leave an eighth, so that a command or a health check always gets in.
func (b *Budget) HasRoomToStay() bool { return b.couldFree(b.size.Load() / 8) }

// HasRoomToWait reports whether a request may begin that could wait for memory. It leaves room for health checks.
func (b *Budget) HasRoomToWait() bool { return b.couldFree(b.size.Load() / 10) }

// couldFree reports whether n bytes are free, or would be without the idle connections.
func (b *Budget) couldFree(n int64) bool {
	if b.size.Load()-b.used.Load() >= n {
		return true
	}
	_, free := b.findIdle(nil)
	return free >= n
}

// findIdle returns the connection that has been idle for longest, or nil, and how many bytes would be free without
// idle connections. It leaves out except.
func (b *Budget) findIdle(except *Client) (longest *Client, free int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now().UnixNano()
	oldest, free := now, b.size.Load()-b.used.Load()
	for c := range b.clients {
		since := c.idleSince.Load()
		if since > now || c == except {
			continue
		}
		free += c.held.Load()
		if since <= oldest {
			longest, oldest = c, since
		}
	}
	return longest, free
}

// nearlyFull returns how many bytes may be in use before idle connections are closed.
func (b *Budget) nearlyFull() int64 { return b.size.Load() / 16 * 15 }

// makeRoom closes connections that were idle for a while, until n bytes and a sixteenth of the memory are free.
func (b *Budget) makeRoom(n int64, while time.Duration) {
	for b.used.Load()+n > b.nearlyFull() {
		c, _ := b.findIdle(nil)
		if c == nil || c.idleSince.Load() > time.Now().Add(-while).UnixNano() {
			return
		}
		b.evict(c, ClosedIdle)
	}
}

// evict closes a connection, unless it has ended already.
func (b *Budget) evict(c *Client, reason string) {
	if closeConn := c.remove(); closeConn != nil {
		b.noteEviction(c.host)
		b.OnRefused(reason)
		closeConn()
	}
}

// Connect counts a new connection of n bytes from a host, which is idle at first. It returns nil if there is no
// room. closeConn is called if the connection is idle and its memory is needed. It must not block.
func (b *Budget) Connect(host string, n int64, closeConn func()) *Client {
	b.makeRoom(n, 0)
	c := &Client{budget: b, host: host}
	if !c.TryTake(n) {
		b.OnRefused(RefusedConnection)
		return nil
	}
	c.SetIdle(time.Now())
	b.mu.Lock()
	defer b.mu.Unlock()
	c.close = closeConn
	b.clients[c] = struct{}{}
	return c
}

// NewClient returns a client that is never closed for others, for a connection within the process.
func (b *Budget) NewClient() *Client { return &Client{budget: b} }

// ClientOf returns the share of a connection of the client port; nil if it has none.
func ClientOf(conn any) *Client {
	if c, ok := conn.(interface{ MemoryClient() *Client }); ok {
		return c.MemoryClient()
	}
	return nil
}

// Client is the share of one connection. Its methods may be called concurrently.
type Client struct {
	budget    *Budget
	host      string
	held      atomic.Int64 // of Plan.Connections; negative after Close
	idleSince atomic.Int64 // in Unix nanoseconds; in the future while it is busy
	close     func()
}

// Budget returns the budget of which c has a share.
func (c *Client) Budget() *Budget { return c.budget }

// TryTake takes n bytes of Plan.Connections if they are free, and within the share of the client.
func (c *Client) TryTake(n int64) bool { return c.TryTakeLeaving(n, 0) }

// TryTakeLeaving is like TryTake, but also fails unless spare bytes more are free than the client holds.
func (c *Client) TryTakeLeaving(n, spare int64) bool {
	free := c.budget.size.Load() - c.budget.used.Load()
	if n > free {
		return false
	}
	if !c.isWithinShare(n, spare, free) {
		_, free = c.budget.findIdle(c)
		if !c.isWithinShare(n, spare, free) {
			return false
		}
	}
	c.Add(n)
	return true
}

// isWithinShare reports whether the client holds less than is free. Unless it holds little, it must also leave
// an eighth to others.
func (c *Client) isWithinShare(n, spare, free int64) bool {
	held, size := c.held.Load(), c.budget.size.Load()
	return held+spare <= free && (held <= size/64 || free-n >= size/8)
}

// Add counts n bytes that cannot be refused. A negative n gives bytes back. After Close it does nothing.
func (c *Client) Add(n int64) {
	for {
		held := c.held.Load()
		if held < 0 {
			return
		}
		if c.held.CompareAndSwap(held, held+n) {
			break
		}
	}
	b := c.budget
	used := b.used.Add(n)
	if used > b.plan.Connections && used-n <= b.plan.Connections {
		wait.Signal(b.borrowing)
	}
	if used > b.nearlyFull() && n > 0 && b.makingRoom.CompareAndSwap(false, true) {
		// Owner: the budget; ends when there is room or no idle connection. The caller may hold any lock.
		go func() {
			b.makeRoom(0, StallTime/2) // a new connection gets time for its first call
			b.makingRoom.Store(false)
		}()
	}
}

// SetIdle says since when the connection has had nothing to do but wait for its client. A time in the
// future protects it until then.
func (c *Client) SetIdle(since time.Time) { c.idleSince.Store(since.UnixNano()) }

// SetBusy keeps the connection from being closed for others.
func (c *Client) SetBusy() { c.idleSince.Store(math.MaxInt64) }

// CloseWith replaces the function that was passed to Connect.
func (c *Client) CloseWith(closeConn func()) {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.close = closeConn
}

// Close gives back all that the client has of Plan.Connections. It may be called twice.
func (c *Client) Close() { c.remove() }

// remove is Close. The first call returns the function that closes the connection.
func (c *Client) remove() (closeConn func()) {
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used.Add(-max(c.held.Swap(-1), 0))
	delete(b.clients, c)
	delete(b.encrypted, c)
	closeConn, c.close = c.close, nil
	return closeConn
}
