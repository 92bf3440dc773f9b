package sqlstore

import (
	"sync/atomic"
	"time"
)

// hold keeps the rows that can be read at a compaction floor, although the floor rises.
type hold struct {
	floor int64
	// Invariant: released is set before any of these rows is removed.
	released atomic.Bool
}

// Hold returns a view that later compactions do not affect: they take effect for all others, but
// their rows are removed later. This ends with release, after limit, or when the database is
// defragmented or replaced. From then on the view is like v. release may be called twice.
func (v View) Hold(limit time.Duration) (held View, release func()) {
	s := v.s
	s.mem.mu.Lock()
	defer s.mem.mu.Unlock()
	h := &hold{floor: s.mem.floor.Load()}
	s.mem.holds[h] = struct{}{}
	end := func() {
		h.released.Store(true)
		s.mem.mu.Lock()
		delete(s.mem.holds, h)
		s.mem.mu.Unlock()
		s.diskWriter.wake()
	}
	timer := time.AfterFunc(limit, end)
	v.hold = h
	return v, func() { timer.Stop(); end() }
}

// writerHold limits the views of HoldView. A response may wait a minute for memory, and must then be sent.
const writerHold = 2 * time.Minute

// HoldView returns the state with the changes so far, without those that the current command makes later. Other
// goroutines may read it after Publish. It is held as by View.Hold.
func (w *Writer) HoldView() (held View, release func()) {
	v := w.View()
	if w.openCommit != nil {
		v.below = MakeID(v.rev, w.openCommit.Len())
	}
	return v.Hold(writerHold)
}

// removableFloor returns the floor below which rows may be removed. It only grows, since a new hold
// has the current floor.
func (m *memState) removableFloor() int64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	floor := m.floor.Load()
	for h := range m.holds {
		floor = min(floor, h.floor)
	}
	return floor
}

// dropHoldsLocked releases all holds.
func (m *memState) dropHoldsLocked() {
	for h := range m.holds {
		h.released.Store(true)
	}
	m.holds = make(map[*hold]struct{})
}

// compactHeldRows finishes a compaction that holds have delayed. An operator who defragments needs
// the space now.
func (d *diskWriter) compactHeldRows() error {
	floor := d.s.Floor()
	if d.s.mem.removableFloor() >= floor {
		return nil
	}
	d.s.mem.mu.Lock()
	d.s.mem.dropHoldsLocked()
	d.s.mem.mu.Unlock()
	for d.compactedFloor.Load() < floor {
		if err := d.compactSlice(); err != nil {
			return err
		}
	}
	return nil
}
