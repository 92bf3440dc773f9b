package memory

import (
	"context"
	"time"

	"limpet/internal/wait"
)

const (
	// The loan is renewed after the first time while clients use some of it, else after the second.
	usedLoanInterval   = 100 * time.Millisecond
	unusedLoanInterval = 5 * time.Second
	// manyConnections is enough for an API server of Kubernetes with 300 CRDs, each with a TLS connection and a watch.
	manyConnections = 25 << 20
	// tlsLoan is what TLS adds to a connection, and some room for the handshake of the next one.
	tlsLoan = 36 << 10
)

// Borrow lets connections and answers use most of the memory that the keys do not need yet, until ctx ends. spare
// returns how much that is. If the keys then grow, clients lose what they have borrowed.
func (b *Budget) Borrow(ctx context.Context, spare func() int64) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		b.setLoan(max(spare(), 0))
		if b.used.Load() > b.plan.Connections || b.Answers.Used() > b.plan.Answers {
			timer.Reset(usedLoanInterval)
		} else {
			timer.Reset(wait.UntilTick(unusedLoanInterval))
		}
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-b.borrowing:
		}
	}
}

// SetEncrypted says whether the connection has TLS, for which a small member lends more.
func (c *Client) SetEncrypted(is bool) {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	delete(c.budget.encrypted, c)
	if is && c.held.Load() >= 0 {
		c.budget.encrypted[c] = struct{}{}
		wait.Signal(c.budget.borrowing)
	}
}

// setLoan lends half of spare to connections. A small member lends up to all of spare once more for TLS, at the cost
// of the answers' loan and the room for garbage. It does not lend that for more connections, since each one that
// stalls has buffers which are not counted.
func (b *Budget) setLoan(spare int64) {
	b.mu.Lock()
	forTLS := int64(len(b.encrypted)) * tlsLoan
	b.mu.Unlock()
	size := b.plan.Connections + spare/2
	b.size.Store(size + max(min(forTLS, spare, manyConnections-size), 0))
	if !b.HasFixedAnswers {
		left := max(spare+b.plan.Connections-b.used.Load(), 0)
		b.Answers.resize(b.plan.Answers + min(spare/3, left))
	}
	// Some bytes cannot be refused, so a small excess is normal.
	limit := b.size.Load() + b.size.Load()/8
	if b.used.Load() > limit {
		b.makeRoom(0, 0)
	}
	for b.used.Load() > limit {
		c := b.findLargest()
		if c == nil {
			return
		}
		b.evict(c, RefusedConnection)
	}
}

// findLargest returns the connection that holds most, or nil.
func (b *Budget) findLargest() (largest *Client) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c := range b.clients {
		if largest == nil || c.held.Load() > largest.held.Load() {
			largest = c
		}
	}
	return largest
}
