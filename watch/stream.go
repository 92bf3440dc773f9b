package watch

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"limpet/internal/invariants"
	"limpet/internal/wait"
	"limpet/sqlstore"
)

const (
	// maxControl limits the control responses that wait to be sent. A client that sends requests faster than
	// it reads has to wait.
	maxControl = 64
	// pullRevs and pullBytes limit a response. A revision is never divided.
	pullRevs  = 1000
	pullBytes = 256 << 10
)

// Response is what to send next on a stream.
type Response struct {
	ID    int64 // of the watcher; -1 if it is about the stream
	Rev   int64 // a revision of the store that is not below any event
	Floor int64 // the compaction floor, if the watcher was Canceled because of it; else 0

	Created  bool
	Canceled bool
	Err      error // why the watcher could not be created, or has ended
	Fragment bool  // the watcher accepts fragments
	Large    bool  // Events have more than pullBytes, since the last revision is large
	Events   []Event
}

// Event is one change and, if the watcher wants it, the version before. In a Large response the version
// before may have to be read with Stream.Before, so that not all of them are in memory at the same time.
type Event struct {
	Row        *sqlstore.Row
	Prev       *sqlstore.Row
	prevUnread bool // Prev was not read yet
}

// Stream has the watchers of one client stream. Only one goroutine, the sender, may call Next. All other
// methods may be called concurrently.
type Stream struct {
	hub *Hub

	// mu guards all fields below, and those of the stream's watchers.
	mu       sync.Mutex
	watchers map[int64]*watcher
	// endedIDs are the IDs of watchers that have ended because of a compaction. As in etcd, such an ID stays
	// in use until the client cancels it.
	endedIDs         map[int64]struct{}
	nextID           int64
	control          []Response
	ready            []*watcher // those with pending revisions, and those that are behind, in the order of their turns
	progressRequests int        // not answered yet
	closed           bool

	wake chan struct{} // holds one: Next has something to return
	room chan struct{} // holds one: there is room in control
}

// NewStream returns a stream without watchers.
func (h *Hub) NewStream() *Stream {
	h.streams.Add(1)
	return &Stream{
		hub: h, watchers: make(map[int64]*watcher), endedIDs: make(map[int64]struct{}),
		wake: make(chan struct{}, 1), room: make(chan struct{}, 1),
	}
}

// Close cancels all watchers. After that, Next returns ErrClosed.
func (s *Stream) Close() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.closed = true
	all := slices.Collect(maps.Values(s.watchers))
	s.mu.Unlock()
	for _, w := range all {
		s.remove(w)
	}
	s.hub.streams.Add(-1)
	wait.Signal(s.wake)
	wait.Signal(s.room)
}

// Watch adds a watcher and queues the response that it was created, before any of its events. If it cannot be
// created, the response says why. Watch blocks while too many responses wait to be sent.
func (s *Stream) Watch(ctx context.Context, req Request) error {
	if err := s.waitForRoom(ctx); err != nil {
		return err
	}
	rev := s.hub.source.Rev()
	req.Start = cmp.Or(req.Start, rev+1) // the first revision after the one in the response
	w, err := s.add(req, rev)
	if err != nil {
		s.push(Response{ID: -1, Rev: rev, Created: true, Canceled: true, Err: err})
		return nil
	}
	if !s.hub.attach(w) {
		s.enqueue(w)
	}
	return nil
}

func (s *Stream) add(req Request, rev int64) (*watcher, error) {
	if span := req.Span; !span.Single && span.End != "" && span.End <= span.Key {
		return nil, ErrEmptySpan
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	id := req.ID
	if id == 0 {
		for s.inUseLocked(s.nextID) {
			s.nextID++
		}
		id = s.nextID
		s.nextID++
	} else if s.inUseLocked(id) {
		return nil, ErrDuplicateID
	}
	w := &watcher{req: req, id: id, stream: s, next: req.Start}
	s.watchers[id] = w
	s.hub.watchers.Add(1)
	s.hub.behind.Add(1)
	// This response must come before the first event.
	s.control = append(s.control, Response{ID: id, Rev: rev, Created: true})
	wait.Signal(s.wake)
	return w, nil
}

func (s *Stream) inUseLocked(id int64) bool {
	_, ended := s.endedIDs[id]
	return ended || s.watchers[id] != nil
}

// Reject queues the response to a request that was refused before it reached the stream.
func (s *Stream) Reject(ctx context.Context, why error) error {
	if err := s.waitForRoom(ctx); err != nil {
		return err
	}
	s.push(Response{ID: -1, Rev: s.hub.source.Rev(), Created: true, Canceled: true, Err: why})
	return nil
}

// Cancel removes a watcher and queues the response. It ignores an unknown ID.
func (s *Stream) Cancel(ctx context.Context, id int64) error {
	if err := s.waitForRoom(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	w := s.watchers[id]
	_, ended := s.endedIDs[id]
	delete(s.endedIDs, id)
	s.mu.Unlock()
	switch {
	case w != nil:
		s.remove(w)
	case !ended:
		return nil
	}
	s.push(Response{ID: id, Rev: s.hub.source.Rev(), Canceled: true})
	return nil
}

// RequestProgress requests a response with a revision up to which every watcher of the stream has received
// all events. The response comes once there is such a revision. As in etcd, it never comes if there are no
// watchers, or one of them waits for a future revision.
func (s *Stream) RequestProgress() {
	s.mu.Lock()
	s.progressRequests++
	s.mu.Unlock()
	wait.Signal(s.wake)
}

// queueProgress queues a progress response for each watcher that wants them, has all events, and has received
// none since the last call. It runs on the goroutine of the sender, so no event is between nextWork and the
// client.
func (s *Stream) queueProgress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	rev := s.hub.notified.Load()
	for _, id := range slices.Sorted(maps.Keys(s.watchers)) {
		w := s.watchers[id]
		if !w.req.Progress {
			continue
		}
		if !w.sentEvents && w.attached && !w.queued && rev >= w.next-1 && len(s.control) < maxControl {
			s.control = append(s.control, Response{ID: w.id, Rev: rev})
		}
		w.sentEvents = false
	}
	if len(s.control) > 0 {
		wait.Signal(s.wake)
	}
}

// Next waits for what to send next, and returns it. At each tick it queues the periodic progress responses.
// tick may be nil.
func (s *Stream) Next(ctx context.Context, tick <-chan time.Time) (Response, error) {
	for {
		r, w, revs, err := s.nextWork()
		if err != nil || r != nil {
			return deref(r), err
		}
		if w != nil {
			if resp, ok := s.pull(w, revs); ok {
				return resp, nil
			}
			continue
		}
		select {
		case <-s.wake:
		case <-tick:
			s.queueProgress()
		case <-ctx.Done():
			return Response{}, ctx.Err()
		}
	}
}

func deref(r *Response) Response {
	if r == nil {
		return Response{}
	}
	return *r
}

// nextWork returns what the sender has to do next: send a control response, else read events for the watcher
// whose turn it is, from its pending revisions, else send a progress response.
func (s *Stream) nextWork() (*Response, *watcher, []int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, nil, nil, ErrClosed
	}
	if len(s.control) > 0 {
		r := s.control[0]
		s.control = s.control[1:]
		wait.Signal(s.room)
		return &r, nil, nil, nil
	}
	for len(s.ready) > 0 {
		w := s.ready[0]
		s.ready = s.ready[1:]
		w.queued = false
		if w.canceled {
			continue
		}
		n := min(len(w.pending), pullRevs)
		revs := w.pending[:n:n]
		w.pending = w.pending[n:]
		s.hub.pending.Add(-int64(n))
		if len(w.pending) > 0 || w.overflow != 0 && n > 0 {
			s.enqueueLocked(w)
		}
		return nil, w, revs, nil
	}
	s.ready = nil
	return s.progressResponseLocked(), nil, nil, nil
}

// progressResponseLocked returns the response to a progress request; nil if there is none to send now. No
// watcher is ready, so every attached one has received the events of all its pending revisions. The hub notes
// revisions before it raises notified. So all events up to the revision that is read first were sent.
func (s *Stream) progressResponseLocked() *Response {
	if s.progressRequests == 0 {
		return nil
	}
	rev := s.hub.notified.Load()
	for _, w := range s.watchers {
		if w.queued || len(w.pending) > 0 || !w.attached {
			return nil // its events come first, and wake the sender
		}
	}
	for _, w := range s.watchers {
		if w.next > rev+1 { // it waits for a future revision
			s.progressRequests = 0
			return nil
		}
	}
	if len(s.watchers) == 0 {
		s.progressRequests = 0
		return nil
	}
	s.progressRequests--
	return &Response{ID: -1, Rev: rev}
}

// pull builds the response for w, from its pending revisions or from history. It uses revisions that nextWork
// has returned, also if the hub has detached the watcher since then: it will read history after them.
func (s *Stream) pull(w *watcher, revs []int64) (Response, bool) {
	s.mu.Lock()
	attached, overflow := w.attached, w.overflow
	s.mu.Unlock()
	if len(revs) == 0 {
		if !attached {
			return s.catchUp(w)
		}
		if overflow != 0 {
			s.hub.detach(w, overflow)
		}
		return Response{}, false
	}
	commits := s.hub.source.Recent(revs)
	resp := Response{ID: w.id, Fragment: w.req.Fragment}
	bytes := 0
	for i, c := range commits {
		if c == nil || bytes > pullBytes {
			// The commit is no longer in memory, or the response is full. The rest is read from history, or in
			// the next turn.
			if c == nil {
				s.hub.detach(w, revs[i])
			} else {
				s.putBack(w, revs[i:])
			}
			break
		}
		var err error
		if resp.Events, bytes, err = s.appendEvents(w, c, resp.Events, bytes); err != nil {
			return s.fail(w, err)
		}
		resp.Rev = c.Rev
	}
	return s.finish(w, resp, bytes)
}

// putBack returns revisions that nextWork has returned and pull has not used. A watcher that was detached
// since then reads them from history.
func (s *Stream) putBack(w *watcher, revs []int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.canceled {
		return
	}
	if !w.attached {
		w.next = revs[0]
		s.enqueueLocked(w)
		return
	}
	s.hub.pending.Add(int64(len(revs)))
	w.pending = append(slices.Clip(revs), w.pending...)
	s.enqueueLocked(w)
}

// catchUp reads the next part of history for a watcher that is behind.
func (s *Stream) catchUp(w *watcher) (Response, bool) {
	s.mu.Lock()
	from := w.next
	s.mu.Unlock()
	to := s.hub.notified.Load()
	if from > to {
		if !s.hub.attach(w) {
			s.enqueue(w)
		}
		return Response{}, false
	}
	commits, through, err := s.hub.source.History(w.req.Span, from, to)
	if errors.Is(err, sqlstore.ErrCompacted) {
		s.remove(w)
		s.mu.Lock()
		s.endedIDs[w.id] = struct{}{}
		s.mu.Unlock()
		return Response{ID: w.id, Canceled: true, Floor: s.hub.source.Floor()}, true
	}
	if err != nil {
		return s.fail(w, err)
	}
	resp := Response{ID: w.id, Rev: through, Fragment: w.req.Fragment}
	bytes := 0
	for _, c := range commits {
		if bytes > pullBytes { // this includes the versions before
			through = c.Rev - 1
			resp.Rev = through
			break
		}
		if resp.Events, bytes, err = s.appendEvents(w, c, resp.Events, bytes); err != nil {
			return s.fail(w, err)
		}
	}
	invariants.AtMost("I8: a watcher never goes back", from, through+1)
	s.mu.Lock()
	w.next = through + 1
	s.mu.Unlock()
	if !s.hub.attach(w) {
		s.enqueue(w)
	}
	return s.finish(w, resp, bytes)
}

// fail ends a watcher because the disk cannot be read. That is better than to leave out an event, or its
// version before.
func (s *Stream) fail(w *watcher, err error) (Response, bool) {
	s.remove(w)
	return Response{ID: w.id, Canceled: true, Err: err}, true
}

// Fail ends the watcher to which a response could not be sent, and queues a response with the reason. Only
// the goroutine that calls Next may call it.
func (s *Stream) Fail(id int64, why error) {
	s.mu.Lock()
	w := s.watchers[id]
	s.mu.Unlock()
	if w != nil {
		r, _ := s.fail(w, why)
		s.push(r)
	}
}

// Before returns the version before e; nil if there was none, or the watcher does not want it.
func (s *Stream) Before(e *Event) (*sqlstore.Row, error) {
	if !e.prevUnread {
		return e.Prev, nil
	}
	return s.hub.source.Previous(e.Row.Key, e.Row.ID.Rev())
}

// appendEvents appends the events of a commit for w. bytes is their size so far.
func (s *Stream) appendEvents(w *watcher, c *sqlstore.Commit, events []Event, bytes int) ([]Event, int, error) {
	for i := range c.Rows {
		row := &c.Rows[i]
		if !w.wants(row) {
			continue
		}
		ev := Event{Row: row, prevUnread: w.req.PrevKV && row.Create != c.Rev}
		if ev.prevUnread && bytes <= pullBytes {
			// As in etcd, there is none if it is compacted already.
			var err error
			ev.prevUnread = false
			if ev.Prev, err = s.hub.source.Previous(row.Key, c.Rev); err != nil {
				return nil, 0, err
			}
			if ev.Prev != nil {
				bytes += len(ev.Prev.Value)
			}
		}
		events = append(events, ev)
		bytes += len(row.Key) + len(row.Value)
	}
	return events, bytes, nil
}

// finish completes a response and notes what w has received. It returns false if there is nothing to send.
func (s *Stream) finish(w *watcher, resp Response, bytes int) (Response, bool) {
	if len(resp.Events) == 0 {
		return resp, false
	}
	s.hub.events.Add(int64(len(resp.Events)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.canceled {
		return resp, false
	}
	w.sentEvents = true
	resp.Large = bytes > pullBytes
	w.next = max(w.next, resp.Rev+1)
	resp.Rev = max(resp.Rev, s.hub.notified.Load())
	return resp, true
}

// notify notes a commit at w and wakes the sender. The caller holds Hub.mu for reading.
func (s *Stream) notify(w *watcher, rev int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.canceled || !w.attached {
		return
	}
	n := len(w.pending)
	w.note(rev)
	if added := len(w.pending) - n; added > 0 {
		s.hub.pending.Add(int64(added))
		s.enqueueLocked(w)
	}
}

func (s *Stream) enqueue(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueueLocked(w)
}

func (s *Stream) enqueueLocked(w *watcher) {
	if w.queued || w.canceled {
		return
	}
	w.queued = true
	s.ready = append(s.ready, w)
	wait.Signal(s.wake)
}

// remove removes w from the stream and the hub.
func (s *Stream) remove(w *watcher) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.canceled {
		return
	}
	w.canceled = true
	if w.attached {
		h.index.remove(w)
	} else {
		h.behind.Add(-1)
	}
	h.watchers.Add(-1)
	h.pending.Add(-int64(len(w.pending)))
	w.pending = nil
	delete(s.watchers, w.id)
}

func (s *Stream) push(r Response) {
	s.mu.Lock()
	s.control = append(s.control, r)
	s.mu.Unlock()
	wait.Signal(s.wake)
}

func (s *Stream) waitForRoom(ctx context.Context) error {
	for {
		s.mu.Lock()
		closed, full := s.closed, len(s.control) >= maxControl
		s.mu.Unlock()
		switch {
		case closed:
			return ErrClosed
		case !full:
			return nil
		}
		if !wait.For(ctx.Done(), s.room) {
			return ctx.Err()
		}
	}
}
