package watch

import (
	"iter"
	"sort"

	"limpet/sqlstore"
)

const (
	// maxPending limits the pending revisions of a watcher, with 8 bytes each. A watcher with more reads history
	// instead.
	maxPending = 4096
	// ownPending of them count as memory of the watcher. Further ones count for Hub.maxNoted.
	ownPending = 8
)

// Request says what to watch.
type Request struct {
	ID       int64 // chosen by the client; 0: the stream chooses one
	Span     sqlstore.Span
	Start    int64 // the first revision; 0: the next one
	PrevKV   bool
	NoPut    bool
	NoDelete bool
	Progress bool // send periodic progress responses
	Fragment bool // for the sender, which gets it back in each Response
	// Pieces makes Next return only the first piece of a response's events. The sender gets the others with Read. It
	// must call Release before it waits for anything.
	Pieces bool
}

// watcher is a position in the history. The mu of its stream guards all fields that change.
type watcher struct {
	req    Request
	id     int64
	stream *Stream

	// next is the lowest revision that the watcher still wants.
	next int64
	// pending has the revisions from next on that change keys of the span, in ascending order. It is used
	// while attached.
	pending []int64
	// overflow is the first revision for which pending had no room; 0 if there was none. From there on the
	// watcher must read history.
	overflow int64
	// attached means that the hub notes each commit here. Otherwise the watcher is behind, and reads history
	// from next on.
	attached bool
	// lastNoted is the newest revision that was ever noted. The hub notes a commit once for each of its rows,
	// and the sender may read it between two of them. Only lastNoted then shows that the revision was read
	// already.
	lastNoted  int64
	queued     bool // in Stream.ready
	canceled   bool
	sentEvents bool // since the last periodic progress response
}

// note notes that rev changes keys of the watcher. hubHasRoom is false if all watchers together have too many
// pending revisions.
func (w *watcher) note(rev int64, hubHasRoom bool) {
	if rev < w.next || rev <= w.lastNoted {
		return
	}
	w.lastNoted = rev
	switch {
	case w.overflow != 0:
	case len(w.pending) >= maxPending, len(w.pending) >= ownPending && !hubHasRoom:
		w.overflow = rev
	default:
		w.pending = append(w.pending, rev)
	}
}

// wants reports whether the row is an event for this watcher.
func (w *watcher) wants(row *sqlstore.Row) bool {
	if row.Tombstone() && w.req.NoDelete || !row.Tombstone() && w.req.NoPut {
		return false
	}
	return w.req.Span.Contains(row.Key)
}

// eventsIn returns the rows of commits that are events for this watcher, from an ID on.
func (w *watcher) eventsIn(commits []*sqlstore.Commit, from sqlstore.ID) iter.Seq[*sqlstore.Row] {
	return func(yield func(*sqlstore.Row) bool) {
		for _, c := range commits {
			first := sort.Search(len(c.Rows), func(i int) bool { return c.Rows[i].ID >= from })
			for i := first; i < len(c.Rows); i++ {
				if w.wants(&c.Rows[i]) && !yield(&c.Rows[i]) {
					return
				}
			}
		}
	}
}

// needsPrevious reports whether the event of a row has the version before, if that is not compacted.
func (w *watcher) needsPrevious(row *sqlstore.Row) bool {
	return w.req.PrevKV && row.Create != row.ID.Rev()
}
