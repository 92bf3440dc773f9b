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

// setLoan lends half of spare to connections. A small member lends up to one and a half times spare: lasting calls
// leave an eighth of the size unused, and the rest comes from the room for garbage. Answers borrow from what is left.
func (b *Budget) setLoan(spare int64) {
	b.size.Store(b.plan.Connections + max(spare/2, min(spare+spare/2, manyConnections-b.plan.Connections)))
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
