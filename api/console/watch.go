package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"limpet/api/watch"
	"limpet/sqlstore"
)

const (
	// maxEvents is the number of changes in one answer. Of more, the newest are shown and the others counted.
	maxEvents = 50
	// eventsTimeout is how long a request waits for a change. Proxies end requests that are silent for longer.
	eventsTimeout = 20 * time.Second
	// gatherTimeout bounds the time for the changes after the first one.
	gatherTimeout = time.Second
	// maxBacklog is the number of revisions by which a page may be behind. Beyond that it skips them, so that
	// looking at a busy cluster does not slow it down.
	maxBacklog = 5000
)

// watchView has changes of keys, the newest first.
type watchView struct {
	*prefixView
	Revision int64 // the changes are known up to here
	Omitted  int64 // changes before Rows that are not shown
	Skipped  int64 // revisions before Rows that were not looked at
	// HasLeases is set if Leases of Kubernetes are below the prefix. They are hidden unless ShowsLeases is set.
	HasLeases, ShowsLeases bool
}

// leaseFolders have the Leases of Kubernetes. Their renewals would push all other changes off the page.
var leaseFolders = []string{"/registry/leases/", "/registry/masterleases/", "/registry/peerserverleases/"}

func (q *request) watchView() (*watchView, error) {
	prefix, err := q.prefixView("watch")
	if err != nil {
		return nil, err
	}
	v := &watchView{prefixView: prefix, ShowsLeases: q.text("leases") != ""}
	v.HasLeases = strings.HasPrefix("/registry/", v.Prefix)
	return v, nil
}

// shows reports whether the changes of a key belong on the page.
func (v *watchView) shows(key string) bool {
	isInFolder := func(folder string) bool { return strings.HasPrefix(key, folder) }
	if v.HasLeases && !v.ShowsLeases && slices.ContainsFunc(leaseFolders, isInFolder) {
		return false
	}
	return v.match == nil || v.match(key)
}

// watchPage shows the newest changes. console.js adds later ones with nextEvents.
func (q *request) watchPage() (*page, error) {
	v, err := q.watchView()
	if err != nil {
		return nil, err
	}
	view := q.cfg.Store.View()
	v.Revision = view.Rev()
	if v.HasLeases { // a cluster without Kubernetes gets no remark about them
		first, _ := q.firstKey(view, prefixSpan("/registry/"), nil)
		v.HasLeases = first != nil
	}
	for _, part := range q.readable(v.span) {
		newest := sqlstore.ChangesOptions{Span: part, Match: v.shows, Limit: maxEvents}
		_, err := view.Changes(newest, func(c *sqlstore.Change) error {
			v.Rows = append(v.Rows, rowOf(c, v.base))
			return nil
		})
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(v.Rows, func(a, b listRow) int { return cmp.Compare(b.Revision, a.Revision) })
		v.Rows = v.Rows[:min(len(v.Rows), maxEvents)]
	}
	return &page{template: "watch", Title: "Watch", Section: "keys", Live: true, Data: v}, nil
}

// nextEvents waits for changes after a revision.
func (q *request) nextEvents() (*page, error) {
	v, err := q.watchView()
	if err != nil {
		return nil, err
	}
	after, err := q.number("after")
	if err != nil {
		return nil, err
	}
	v.Revision = after
	rules := q.rules
	if now := q.cfg.Store.Rev(); after < q.cfg.Store.Floor() || after < now-maxBacklog || after > now {
		v.Revision = min(now, max(now-maxEvents, q.cfg.Store.Floor(), 1))
		v.Skipped = max(v.Revision-after, 0)
	}
	if err := q.gather(v, q.text("wait") != "false" && v.Skipped == 0); err != nil {
		return nil, err
	}
	if !q.identify() || q.rules != rules { // the permissions have changed meanwhile; the page asks again
		v.Rows, v.Revision, v.Omitted, v.Skipped = nil, after, 0, 0
	}
	slices.Reverse(v.Rows)
	for i := range v.Rows {
		moment, _ := q.cfg.Store.FirstChange(v.Rows[i].Revision) // without it, the row has no time
		v.Rows[i].Time = moment.Time
	}
	return &page{template: "events", Data: v}, nil
}

// gather adds the changes after v.Revision to v, up to the present. With wait, it first waits for one.
func (q *request) gather(v *watchView, wait bool) error {
	stream := q.cfg.Hub.NewStream()
	defer stream.Close()
	// It starts one revision early, since a watcher of the future gets no progress.
	request := watch.Request{Span: v.span, Start: max(v.Revision, 1), Pieces: true}
	if err := stream.Watch(q.http.Context(), request); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(q.http.Context(), eventsTimeout)
	defer cancel()
	for wait && len(v.Rows) == 0 && q.addEvents(waiting, stream, v) {
	}
	stream.RequestProgress()
	gathering, cancel := context.WithTimeout(q.http.Context(), gatherTimeout)
	defer cancel()
	for q.addEvents(gathering, stream, v) {
	}
	return nil
}

// addEvents adds the next response of a stream to v, and reports whether more may follow.
func (q *request) addEvents(ctx context.Context, stream *watch.Stream, v *watchView) bool {
	resp, err := stream.Next(ctx, nil)
	if err != nil || resp.Canceled {
		return false
	}
	if resp.ID == -1 { // the progress that was requested
		v.Revision = max(v.Revision, resp.Rev)
		return false
	}
	known := v.Revision
	q.addRows(v, resp.Events, known)
	for resp.More != 0 && stream.Read(q.http.Context(), &resp, resp.More) == nil {
		q.addRows(v, resp.Events, known)
	}
	return ctx.Err() == nil
}

// addRows adds the events after revision known to v.
func (q *request) addRows(v *watchView, events []watch.Event, known int64) {
	for _, e := range events {
		v.Revision = max(v.Revision, e.Row.ID.Rev())
		if e.Row.ID.Rev() <= known || !q.mayRead(e.Row.Key) || !v.shows(e.Row.Key) {
			continue
		}
		if v.Rows = append(v.Rows, rowOf(&sqlstore.Change{Row: *e.Row, Size: int64(len(e.Row.Value))}, v.base)); len(v.Rows) > maxEvents {
			v.Rows, v.Omitted = v.Rows[1:], v.Omitted+1
		}
	}
}
