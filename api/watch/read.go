package watch

import (
	"context"
	"errors"
	"slices"
	"sort"

	"limpet/internal/invariants"
	"limpet/sqlstore"
)

// pullWithPermit calls pull. If that needs a permit and none is free, it waits for one without holding any row.
// ok is false if there is nothing to send yet.
func (s *Stream) pullWithPermit(ctx context.Context, w *watcher, revs []int64) (_ Response, ok bool, err error) {
	r := Response{ID: w.id, Fragment: w.req.Fragment, watcher: w}
	err = s.pull(&r, revs)
	if errors.Is(err, errNoPermit) {
		r.Events, r.bytes = nil, 0
		if err := s.awaitPermit(ctx); err != nil {
			s.putBack(w, revs)
			return Response{}, false, err
		}
		err = s.pull(&r, revs)
	}
	r.Large = r.More != 0
	for err == nil && r.More != 0 && !w.req.Pieces {
		r.bytes = 0
		err = s.readPiece(&r, r.More)
	}
	ok = err == nil && s.finish(&r)
	if !ok || !w.req.Pieces {
		s.Release()
	}
	if err != nil {
		return s.fail(w, err), true, nil
	}
	return r, ok, nil
}

// pull fills r from the pending revisions of its watcher, or from history. It uses revisions that nextWork
// has returned, also if the hub has detached the watcher since then: it will read history after them.
// With errNoPermit, it has not changed the watcher.
func (s *Stream) pull(r *Response, revs []int64) error {
	w := r.watcher
	if len(revs) == 0 {
		s.mu.Lock()
		attached, overflow, from := w.attached, w.overflow, w.next
		s.mu.Unlock()
		if !attached {
			return s.catchUp(r, from)
		}
		if overflow != 0 {
			s.hub.detach(w, overflow)
		}
		return nil
	}
	commits := s.hub.source.Recent(revs)
	for i, c := range commits {
		switch {
		case r.bytes > pullBytes:
			s.putBack(w, revs[i:])
			return nil
		case c == nil: // it is no longer in memory
			s.hub.detach(w, revs[i])
			return nil
		}
		if err := s.appendEvents(r, commits[i:i+1], 0); err != nil {
			return err
		}
		r.last = c.Rev
	}
	return nil
}

// catchUp reads the next part of history for a watcher that is behind.
func (s *Stream) catchUp(r *Response, from int64) error {
	w := r.watcher
	if to := s.hub.notified.Load(); from <= to {
		if !s.tryPermit() {
			return errNoPermit
		}
		next, err := s.appendHistory(r, sqlstore.MakeID(from, 0), to)
		if err != nil {
			return err
		}
		r.endBefore(next)
		if r.More != 0 && r.bytes <= pullBytes { // fill the piece, as Read would
			if err := s.readPiece(r, r.More); err != nil {
				return err
			}
		}
		invariants.AtMost("I8: a watcher never goes back", from, r.last+1)
		s.mu.Lock()
		w.next = r.last + 1
		s.mu.Unlock()
	}
	if !s.hub.attach(w) {
		s.enqueue(w)
	}
	return nil
}

// endBefore sets the end of a response that has the events below an ID. A revision is never divided between responses.
// If the last one is incomplete, it is left to the next response, unless it is the only one. That is because a sender
// reads a response of several pieces twice.
func (r *Response) endBefore(next sqlstore.ID) {
	r.last, r.More = next.Rev()-1, 0
	if next.Sub() == 0 {
		return
	}

	complete := sort.Search(len(r.Events), func(i int) bool { return r.Events[i].Row.ID.Rev() >= next.Rev() })
	if complete > 0 {
		r.Events = slices.Delete(r.Events, complete, len(r.Events))
		return
	}
	r.last, r.More = next.Rev(), next
}

// Read replaces r.Events by the piece of r's events that begins at from, and sets r.More. from is the ID of an event
// of r, or a value that r.More has had. So a sender can drop events while its client does not read.
//
// The same from gives the same piece, unless a compaction has removed rows. Then Event.Prev may be nil, or the error
// is sqlstore.ErrCompacted.
func (s *Stream) Read(ctx context.Context, r *Response, from sqlstore.ID) error {
	r.Events, r.bytes = nil, 0
	s.Release() // the pieces of a large revision take turns with other streams
	if err := s.awaitPermit(ctx); err != nil {
		return err
	}
	return s.readPiece(r, from)
}

// readPiece appends the events of r from an ID on, until the piece is full. The stream must have a permit.
func (s *Stream) readPiece(r *Response, from sqlstore.ID) (err error) {
	r.More = 0
	if from.Rev() == r.last { // in memory, it can also be read after a compaction
		if commits := s.hub.source.Recent([]int64{r.last}); commits[0] != nil {
			return s.appendEvents(r, commits, from)
		}
	}
	for err == nil && r.More == 0 && from.Rev() <= r.last {
		from, err = s.appendHistory(r, from, r.last)
	}
	return err
}

// appendHistory appends events from an ID on, up to revision to at most. It returns the first ID that it has not
// looked at.
func (s *Stream) appendHistory(r *Response, from sqlstore.ID, to int64) (next sqlstore.ID, err error) {
	commits, next, err := s.hub.source.History(r.watcher.req.Span, from, to)
	if err != nil {
		return 0, err
	}
	if err := s.appendEvents(r, commits, from); err != nil || r.More != 0 {
		return r.More, err
	}
	return next, nil
}

// appendEvents appends the events of commits from an ID on. If the piece is full before the last one, it sets r.More.
func (s *Stream) appendEvents(r *Response, commits []*sqlstore.Commit, from sqlstore.ID) (err error) {
	previous := previousReader{stream: s, response: r, commits: commits}
	for row := range r.watcher.eventsIn(commits, from) {
		if r.bytes > pullBytes {
			r.More = row.ID
			return nil
		}

		e := Event{Row: row}
		if r.watcher.needsPrevious(row) {
			if e.Prev, err = previous.read(row); err != nil {
				return err
			}
		}

		r.bytes += rowBytes(e.Row) + rowBytes(e.Prev)
		if r.bytes > freeBytes && !s.tryPermit() {
			return errNoPermit
		}
		r.Events = append(r.Events, e)
	}
	return nil
}

func rowBytes(row *sqlstore.Row) int {
	if row == nil {
		return 0
	}
	return sqlstore.RowOverhead + len(row.Key) + len(row.Value)
}

// finish completes a response and notes what its watcher has received. It returns false if there is nothing to send.
func (s *Stream) finish(r *Response) bool {
	if len(r.Events) == 0 {
		return false
	}
	s.hub.events.Add(int64(len(r.Events)))
	s.mu.Lock()
	defer s.mu.Unlock()
	w := r.watcher
	if w.canceled {
		return false
	}
	w.sentEvents = true
	w.next = max(w.next, r.last+1)
	r.Rev = r.last // not the newest revision: clients resume after Rev, and would skip the events in between
	return true
}
