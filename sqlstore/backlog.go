package sqlstore

import (
	"sync/atomic"
	"time"

	"limpet/internal/wait"
)

const (
	// backlogStep is after how many bytes a flush lets the Writer go on.
	backlogStep = 32 << 10
	// backlogPatience is how long the Writer waits for such a step.
	backlogPatience = 500 * time.Millisecond
	// A disk that needs longer than fastPiece for about 120 KiB is slow. A card needs 12 ms.
	fastPiece = 2 * time.Millisecond
	// maxPause keeps a stall of the disk from being doubled.
	maxPause = 20 * time.Millisecond
)

// backlog slows the Writer down to the speed of the flushes. A flush frees its memory only at its end, which on a card
// takes seconds. So writes must not run into Config.MaxPending, and wait for small steps of the flush instead.
type backlog struct {
	written   atomic.Int64  // the part of the pending bytes that the current flush has written
	stepped   chan struct{} // of capacity 1
	isStalled atomic.Bool   // the Writer has lost patience since the last step
}

// add is called by the disk writer for each commit that it has written.
func (b *backlog) add(bytes int64) {
	if n := b.written.Add(bytes); n/backlogStep != (n-bytes)/backlogStep {
		b.step()
	}
}

func (b *backlog) step() {
	b.isStalled.Store(false)
	wait.Signal(b.stepped)
}

// followFlush waits while much is still to be written. If the disk stalls, it lets writes use all of their memory.
func (d *diskWriter) followFlush() {
	b := &d.backlog
	for !b.isStalled.Load() && d.err.Load() == nil {
		if left, _ := d.leftToWrite(); left < d.backlogLimit() {
			return
		}
		select {
		case <-b.stepped:
		case <-time.After(backlogPatience):
			b.isStalled.Store(true)
		}
	}
}

// backlogLimit returns how much may be left to write before the Writer waits. What a flush has written stays in memory,
// so twice the limit must fit, with a margin.
func (d *diskWriter) backlogLimit() int64 { return max(d.s.cfg.MaxPending/8*3, d.s.cfg.FlushBytes/4*5) }

// leftToWrite returns the bytes that no flush has written yet, and whether changes have come since the last one began.
func (d *diskWriter) leftToWrite() (bytes int64, hasNew bool) {
	m := &d.s.mem
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.pendingLocked() - d.backlog.written.Load(), !m.flushBuffer.oldestChange.IsZero()
}

// pauseAfter returns how long to leave the disk to the raft log, after it took so long for a piece of the database.
// Clients wait for the log, so it gets half of a slow disk's time while they write, unless the flushes fall behind.
func (d *diskWriter) pauseAfter(took time.Duration) time.Duration {
	if took <= fastPiece {
		return 0
	}
	if left, hasNew := d.leftToWrite(); !hasNew || left >= d.backlogLimit()/2 {
		return 0
	}
	return min(took, maxPause)
}
