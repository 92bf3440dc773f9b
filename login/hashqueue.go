package login

import (
	"context"
	"slices"
	"sync"

	"limpet/internal/wait"
)

// Limits of the queue. A failing source is one for which guessLimiter.isFailing is true.
const (
	maxWaiters           = 5000 // from all sources
	maxWaitersIfFailing  = 1000 // if so many wait, from any source, a failing source is refused
	maxWaitersPerFailing = 20   // from one failing source
)

// hashQueue is a lock that one goroutine at a time holds, to compute a hash. Failing sources get it after
// all others, so that users can log in during a flood of guesses. All methods may be called concurrently.
type hashQueue struct {
	mu      sync.Mutex // guards busy and waiters; locked before guessLimiter.mu
	busy    bool       // a goroutine holds the lock
	waiters []*waiter  // in the order of their arrival; empty unless busy
	limiter *guessLimiter
}

type waiter struct {
	source string
	ready  chan struct{} // closed by release when the waiter holds the lock
}

// acquire waits for the lock until ctx ends. It returns ErrTooManyLogins if too many wait already. If it
// returns nil, the caller must call release.
func (q *hashQueue) acquire(ctx context.Context, source string) error {
	w, err := q.acquireOrEnqueue(source)
	if w == nil {
		return err
	}
	if wait.For(ctx.Done(), w.ready) {
		return nil
	}
	q.mu.Lock()
	i := slices.Index(q.waiters, w)
	if i >= 0 {
		q.waiters = slices.Delete(q.waiters, i, i+1)
	}
	q.mu.Unlock()
	if i < 0 { // release gave it the lock at the same moment
		q.release()
	}
	return ctx.Err()
}

// acquireOrEnqueue takes the lock and returns nil, nil if it is free. Otherwise it returns a new waiter
// in the queue, or ErrTooManyLogins.
func (q *hashQueue) acquireOrEnqueue(source string) (*waiter, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.busy {
		q.busy = true
		return nil, nil
	}
	if len(q.waiters) >= maxWaiters {
		return nil, ErrTooManyLogins
	}
	if q.limiter.isFailing(source) {
		same := 0
		for _, w := range q.waiters {
			if w.source == source {
				same++
			}
		}
		if same >= maxWaitersPerFailing || len(q.waiters) >= maxWaitersIfFailing {
			return nil, ErrTooManyLogins
		}
	}
	w := &waiter{source, make(chan struct{})}
	q.waiters = append(q.waiters, w)
	return w, nil
}

// release gives the lock to the first waiter whose source is not failing, or else to the first one.
func (q *hashQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiters) == 0 {
		q.busy = false
		return
	}
	i := max(0, slices.IndexFunc(q.waiters, func(w *waiter) bool { return !q.limiter.isFailing(w.source) }))
	next := q.waiters[i]
	q.waiters = slices.Delete(q.waiters, i, i+1)
	close(next.ready)
}
