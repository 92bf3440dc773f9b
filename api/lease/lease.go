// Package lease answers: which leases have expired?
//
// Every member has a Lessor, but only the one of the leader counts. The replicated state (package txn) says
// which leases there are and how long they last. It tells the Lessor about each grant and revocation when it
// is applied. The deadlines are not replicated: with a new leader, every lease gets its full time again. So a
// lease can last longer than it was granted for, but never shorter.
package lease

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"limpet/internal/wait"
)

var (
	// ErrNotFound means that there is no such lease, or it has expired.
	ErrNotFound = errors.New("lease: requested lease not found")
	// ErrNotLeader means that this member does not lead, and so has no deadlines.
	ErrNotLeader = errors.New("lease: not a primary lessor")
)

const (
	// retryAfter is the pause before a failed revocation is repeated.
	retryAfter = 500 * time.Millisecond
	// maxRevoking limits how many leases are revoked at the same time. They share log entries.
	maxRevoking = 256
)

// Config configures a Lessor.
type Config struct {
	// Revoke removes a lease for the whole cluster. Goroutines of the Lessor call it, and it may block. A
	// failed call is repeated.
	Revoke func(ctx context.Context, id int64) error
	// Extend is added to every lease when this member starts to lead, so that clients can find it before
	// their leases expire.
	Extend time.Duration
	Logger *slog.Logger
}

// Lessor has the deadlines of leases. All methods may be called concurrently.
type Lessor struct {
	cfg Config

	// mu guards the fields below. It is not held during Revoke.
	mu       sync.Mutex
	leases   map[int64]*lease
	queue    queue // leases that are not being revoked
	leading  bool
	revoking int

	wake chan struct{} // holds one: the earliest deadline may have changed
	wg   sync.WaitGroup
}

type lease struct {
	id       int64
	ttl      int64     // seconds, as granted
	deadline time.Time // valid while this member leads
	revoking bool
	checkAt  time.Time // when takeExpired checks it: at the deadline, or earlier if it was renewed since
	position int       // in the queue; -1: not there
}

// New returns a Lessor. It revokes leases while Run runs.
func New(cfg Config) *Lessor {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Lessor{cfg: cfg, leases: make(map[int64]*lease), wake: make(chan struct{}, 1)}
}

// Granted adds a lease of ttl seconds, which begin now.
func (l *Lessor) Granted(id, ttl int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	le := &lease{id: id, ttl: ttl, position: -1}
	l.leases[id] = le
	if l.leading {
		l.setDeadlineLocked(le, 0)
	}
}

// Revoked removes a lease.
func (l *Lessor) Revoked(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if le := l.leases[id]; le != nil && le.position >= 0 {
		heap.Remove(&l.queue, le.position)
	}
	delete(l.leases, id)
}

// Lead is called when this member starts to lead. All leases get their full time again.
func (l *Lessor) Lead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = true
	l.clearQueueLocked()
	for _, le := range l.leases {
		le.revoking = false
		l.setDeadlineLocked(le, l.cfg.Extend)
	}
}

// Follow is called when this member stops to lead. Leases no longer expire here.
func (l *Lessor) Follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = false
	l.clearQueueLocked()
}

func (l *Lessor) clearQueueLocked() {
	for _, le := range l.queue {
		le.position = -1
	}
	l.queue = nil
}

func (l *Lessor) setDeadlineLocked(le *lease, extend time.Duration) {
	le.deadline = time.Now().Add(seconds(le.ttl) + extend)
	l.enqueueLocked(le, le.deadline)
	wait.Signal(l.wake)
}

func (l *Lessor) enqueueLocked(le *lease, look time.Time) {
	le.checkAt = look
	heap.Push(&l.queue, le)
}

// seconds converts seconds without an overflow. The longest lease of etcd has 285 years, the longest Duration
// 292.
func seconds(n int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Second)
	return time.Duration(min(n, most)) * time.Second
}

// Renew gives a lease its full time again, and returns that in seconds.
func (l *Lessor) Renew(id int64) (ttl int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.leading {
		return 0, ErrNotLeader
	}
	le := l.leases[id]
	if le == nil || le.revoking || !time.Now().Before(le.deadline) {
		return 0, ErrNotFound
	}
	// The queue keeps the old, earlier deadline, and is corrected then. So renewing does not change the heap.
	le.deadline = time.Now().Add(seconds(le.ttl))
	return le.ttl, nil
}

// TimeToLive returns the remaining and the granted time in whole seconds.
func (l *Lessor) TimeToLive(id int64) (remaining, granted int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	le := l.leases[id]
	if le == nil {
		return 0, 0, ErrNotFound
	}
	if !l.leading {
		return 0, 0, ErrNotLeader
	}
	left := time.Until(le.deadline)
	if left <= 0 {
		return 0, 0, ErrNotFound
	}
	return int64(left.Seconds()), le.ttl, nil
}

// Leases returns the IDs of all leases, ordered by their deadlines; on a member that does not lead, by ID.
func (l *Lessor) Leases() []int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.SortedFunc(maps.Values(l.leases), func(a, b *lease) int {
		if l.leading {
			if c := a.deadline.Compare(b.deadline); c != 0 {
				return c
			}
		}
		return cmp.Compare(a.id, b.id)
	})
	ids := make([]int64, len(all))
	for i, le := range all {
		ids[i] = le.id
	}
	return ids
}

// Has reports whether a lease is granted, and not revoked yet.
func (l *Lessor) Has(id int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leases[id] != nil
}

// HasExpired reports whether this member leads, and a lease has expired but is not revoked yet.
func (l *Lessor) HasExpired(id int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	le := l.leases[id]
	return l.leading && le != nil && !time.Now().Before(le.deadline)
}

// Run revokes leases that have expired, while this member leads. It returns when ctx has ended and no
// revocation runs any more.
func (l *Lessor) Run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		due, next := l.takeExpired()
		for _, id := range due {
			// Owner: Run, which waits for all; ends with the call or ctx.
			l.wg.Go(func() { l.revoke(ctx, id) })
		}
		timer.Reset(next)
		select {
		case <-ctx.Done():
			l.wg.Wait()
			return
		case <-timer.C:
		case <-l.wake:
		}
	}
}

// takeExpired returns the leases to revoke now, and when to check again.
func (l *Lessor) takeExpired() (due []int64, next time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for l.leading && len(l.queue) > 0 {
		if wait := l.queue[0].checkAt.Sub(now); wait > 0 {
			return due, wait
		}
		if l.revoking >= maxRevoking {
			return due, time.Hour // the end of a revocation wakes Run
		}
		le := heap.Pop(&l.queue).(*lease)
		if le.deadline.After(now) { // it was renewed
			l.enqueueLocked(le, le.deadline)
			continue
		}
		le.revoking = true
		l.revoking++
		due = append(due, le.id)
	}
	return due, time.Hour
}

func (l *Lessor) revoke(ctx context.Context, id int64) {
	err := l.cfg.Revoke(ctx, id)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revoking--
	le := l.leases[id]
	if err != nil && le != nil && le.revoking && le.position < 0 && l.leading {
		l.cfg.Logger.Debug("an expired lease could not be revoked; trying again", "lease", id, "error", err)
		le.revoking = false
		l.enqueueLocked(le, time.Now().Add(retryAfter))
	}
	wait.Signal(l.wake)
}

// queue is a heap ordered by checkAt. Each lease has its position in it.
type queue []*lease

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].checkAt.Before(q[j].checkAt) }
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].position, q[j].position = i, j
}

func (q *queue) Push(x any) {
	le := x.(*lease)
	le.position = len(*q)
	*q = append(*q, le)
}

func (q *queue) Pop() any {
	old := *q
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	last.position = -1
	return last
}
