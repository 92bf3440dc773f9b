package watch

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"limpet/internal/wait"
	"limpet/sqlstore"
)

var (
	// ErrDuplicateID means that the stream already has a watcher with this ID.
	ErrDuplicateID = errors.New("watch: duplicate watch id on the stream")
	// ErrEmptySpan means that the range of a watcher has no keys.
	ErrEmptySpan = errors.New("watch: watcher range is empty")
	// ErrTooMany means that there is no memory for another watcher on this stream.
	ErrTooMany = errors.New("limpet: this member has no memory for more watchers; cancel some, " +
		"watch a prefix instead of many keys, or give the member more memory")
	// ErrClosed means that the stream was closed.
	ErrClosed = errors.New("watch: stream is closed")
)

// Source is the history that watchers read. *sqlstore.Store implements it.
type Source interface {
	// Rev returns the newest published revision.
	Rev() int64
	// Floor returns the compaction floor; -1 if there was no compaction.
	Floor() int64
	// Recent returns the commits of these revisions that are in memory, and nil for the others.
	Recent(revs []int64) []*sqlstore.Commit
	// History returns the commits from a row up to a revision, with at least all rows of span. They are complete up
	// to the returned ID, at which the next call must begin.
	History(span sqlstore.Span, from sqlstore.ID, to int64) ([]*sqlstore.Commit, sqlstore.ID, error)
	// PreviousOf returns the version before each of the first changes, at least for one, and for about maxBytes. It is
	// nil if there was none, or it is compacted.
	PreviousOf(changes []*sqlstore.Row, maxBytes int64) ([]*sqlstore.Row, error)
}

// Hub has all watchers. All methods may be called concurrently, but Notify and DatabaseReplaced only by one
// goroutine. Hub.mu is locked before Stream.mu.
type Hub struct {
	source Source

	maxNoted int64 // limits pending
	// permits has an element for each stream that may read from the disk, or hold more than freeBytes of events.
	// Invariant: a stream does not wait for its client while it has a permit.
	permits chan struct{}

	// mu guards index. Notify holds it for reading. Attaching and detaching watchers needs it for writing.
	mu    sync.RWMutex
	index *index
	// notified is the newest revision that attached watchers know of. Notify raises it while it holds mu for
	// reading, and DatabaseReplaced for writing. So it does not change while somebody else holds mu for
	// writing.
	notified atomic.Int64
	// lastPrevious spares the other watchers of an event the search for its previous version.
	lastPrevious atomic.Pointer[previousRow]

	streams  atomic.Int64
	watchers atomic.Int64
	behind   atomic.Int64 // watchers that are not attached
	events   atomic.Int64 // events returned by Next
	pending  atomic.Int64 // revisions that watchers have noted and not read yet
}

// NewHub returns a hub for source. See also SetLimits.
func NewHub(source Source) *Hub {
	h := &Hub{source: source, index: newIndex(), maxNoted: math.MaxInt64, permits: make(chan struct{}, minPermits)}
	h.notified.Store(source.Rev())
	return h
}

// Notify notes commits at the watchers of their keys. The commits follow those of the call before, and the
// source already returns them (I9).
func (h *Hub) Notify(commits []*sqlstore.Commit) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, c := range commits {
		if h.index.size > 0 {
			h.noteLocked(c)
		}
		h.notified.Store(c.Rev)
	}
}

// noteLocked notes a commit at the watchers of its keys.
func (h *Hub) noteLocked(c *sqlstore.Commit) {
	err := c.Each(func(row *sqlstore.Row) {
		h.index.match(row.Key, func(w *watcher) {
			if w.wants(row) {
				w.stream.notify(w, c.Rev)
			}
		})
	})
	if err != nil { // its keys are compacted already, so any watcher may have missed an event
		for _, w := range h.index.all() {
			w.stream.notify(w, c.Rev)
		}
	}
}

// DatabaseReplaced is called when the store has adopted the database of another member, so that its revision
// has grown without Notify. Every attached watcher then reads history from its position, and gets the
// compaction error if that is below the new floor. The goroutine that calls Notify calls it before its next
// call, when the new state can be read.
func (h *Hub) DatabaseReplaced() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastPrevious.Store(nil)
	rev := h.source.Rev()
	// Progress responses read notified, and then the watchers under the stream's mu. If notified grows
	// last, none of them can overtake an event: with the old value no event is missing, and with the new
	// one all watchers that miss events are behind.
	for _, w := range h.index.all() {
		h.readHistoryLocked(w, rev)
	}
	h.notified.Store(rev)
}

// readHistoryLocked detaches a watcher, unless it only wants events after rev. The watcher has received, or
// is receiving, everything below its first pending revision. next can be lower, since commits of other keys
// do not change it.
func (h *Hub) readHistoryLocked(w *watcher, rev int64) {
	s := w.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.next > rev {
		return
	}
	from := h.notified.Load() + 1
	switch {
	case len(w.pending) > 0:
		from = w.pending[0]
	case w.overflow != 0:
		from = w.overflow
	}
	h.detachLocked(w, max(w.next, from))
}

// Stats has figures for metrics.
type Stats struct {
	Streams, Watchers, Behind int64
	Pending                   int64 // revisions that watchers have noted and not read yet
	Events                    int64 // events sent since the start
}

// Stats returns the current figures.
func (h *Hub) Stats() Stats {
	return Stats{
		Streams: h.streams.Load(), Watchers: h.watchers.Load(), Behind: h.behind.Load(),
		Pending: h.pending.Load(), Events: h.events.Load(),
	}
}

// attach makes the hub note commits at w from now on, if w has read everything before. It returns true if w
// is attached or canceled.
func (h *Hub) attach(w *watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.stream.mu.Lock()
	defer w.stream.mu.Unlock()
	if w.canceled || w.next <= h.notified.Load() {
		return w.canceled
	}
	h.attachLocked(w)
	return true
}

func (h *Hub) attachLocked(w *watcher) {
	w.attached = true
	h.behind.Add(-1)
	h.index.add(w)
	wait.Signal(w.stream.wake) // a progress request may be waiting for this
}

// detach stops noting commits at w, which then reads history from next on.
func (h *Hub) detach(w *watcher, min int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := w.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if !w.canceled {
		h.detachLocked(w, min)
	}
}

// detachLocked does the same. The caller holds Hub.mu for writing and the stream's mu.
func (h *Hub) detachLocked(w *watcher, min int64) {
	if w.attached {
		w.attached = false
		h.behind.Add(1)
		h.index.remove(w)
	}
	h.pending.Add(-int64(len(w.pending)))
	w.pending, w.overflow, w.next = nil, 0, min
	w.stream.enqueueLocked(w)
}
