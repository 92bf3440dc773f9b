package sqlstore

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// appliedWaits has the goroutines that wait for an applied index. All that wait for the same index
// share one channel. So one close of a channel wakes a thousand readers.
//
// Invariant: nextIndex is not above the lowest index that a goroutine waits for. The Writer stores
// applied and then loads nextIndex. A waiting goroutine stores nextIndex and then loads applied.
// Go's atomics are sequentially consistent, so at least one of the two sees what the other has
// stored, and no goroutine misses its index.
type appliedWaits struct {
	nextIndex atomic.Uint64 // noWaits if no goroutine waits

	// mu guards waits and the stores to nextIndex. No other lock is taken while it is held.
	mu    sync.Mutex
	waits []*appliedWait // ascending by index, each index once
}

// noWaits is the value of nextIndex if no goroutine waits.
const noWaits = math.MaxUint64

// appliedWait is one index that goroutines wait for.
type appliedWait struct {
	index   uint64
	waiters int           // number of these goroutines
	done    chan struct{} // closed when the index is applied
}

// WaitApplied returns nil when the effects of raft entries up to index are published, also if they
// came with an adopted image. It returns ctx.Err() when ctx ends, and ErrClosed when the store
// closes. Interrupt does not end it, since it does not wait for the disk. Any number of goroutines
// may call it.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	if s.mem.applied.Load() >= index {
		return nil
	}
	a := s.appliedWaits.add(index)
	if s.mem.applied.Load() >= index {
		s.appliedWaits.remove(a)
		return nil
	}
	select {
	case <-a.done:
		return nil
	case <-ctx.Done():
		s.appliedWaits.remove(a)
		return ctx.Err()
	case <-s.diskWriter.quit:
		s.appliedWaits.remove(a)
		return ErrClosed
	}
}

// search returns the position in waits at which index is, or would have to be inserted.
func (x *appliedWaits) search(index uint64) (pos int, found bool) {
	return slices.BinarySearchFunc(x.waits, index, func(a *appliedWait, index uint64) int { return cmp.Compare(a.index, index) })
}

// add counts the caller as waiting for index.
func (x *appliedWaits) add(index uint64) *appliedWait {
	x.mu.Lock()
	defer x.mu.Unlock()
	pos, found := x.search(index)
	if !found {
		x.waits = slices.Insert(x.waits, pos, &appliedWait{index: index, done: make(chan struct{})})
		x.nextIndex.Store(x.waits[0].index)
	}
	a := x.waits[pos]
	a.waiters++
	return a
}

// remove undoes add for a goroutine that stops waiting before it was woken. A goroutine that was
// woken must not call it: a thousand of them would compete for the lock and delay the next batch.
func (x *appliedWaits) remove(a *appliedWait) {
	x.mu.Lock()
	defer x.mu.Unlock()
	a.waiters--
	if a.waiters > 0 {
		return
	}
	if pos, found := x.search(a.index); found && x.waits[pos] == a {
		x.waits = slices.Delete(x.waits, pos, pos+1)
		x.setNextLocked()
	}
}

// wake wakes all goroutines that wait for an index up to this one. memState.applied must have been set
// before.
func (x *appliedWaits) wake(index uint64) {
	if index < x.nextIndex.Load() {
		return
	}
	x.mu.Lock()
	n := 0
	for n < len(x.waits) && x.waits[n].index <= index {
		n++
	}
	woken := slices.Clone(x.waits[:n])
	x.waits = slices.Delete(x.waits, 0, n)
	x.setNextLocked()
	x.mu.Unlock()
	for _, a := range woken {
		close(a.done)
	}
}

func (x *appliedWaits) setNextLocked() {
	if len(x.waits) == 0 {
		x.nextIndex.Store(noWaits)
		return
	}
	x.nextIndex.Store(x.waits[0].index)
}
