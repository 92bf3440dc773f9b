package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"limpet/api/watch"
	"limpet/sqlstore"
)

// Each list of changes comes from the history, in the order of the changes' IDs. It has the newest pageRows changes
// within its bounds, and links to the older ones. A watcher only tells when a live page needs its next list.

const (
	// eventsTimeout is how long a request waits for a change. Proxies end requests that are silent for longer.
	eventsTimeout = 20 * time.Second
	// leaderCheckInterval is how often a request that waits asks whether a leader answers.
	leaderCheckInterval = 2 * time.Second
	// maxBacklog is the number of revisions that a watcher may have to read. A page that is further behind is answered
	// without waiting, so that looking at a busy cluster does not slow it down.
	maxBacklog = 5000
)

// watchView has changes of keys, the newest first.
type watchView struct {
	*prefixView
	After    int64       // Rows have only higher revisions, since the browser has the others; 0: no bound
	Before   sqlstore.ID // Rows have only lower IDs; 0: no bound, and the page is live
	Revision int64       // the changes are known up to here
	Older    sqlstore.ID // Before of the next page; 0: no change within the bounds is left out
	Floor    int64
	Stale    bool // the page says that no leader answers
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
	v.Stale = q.text("stale") != ""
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

// watchPage shows the newest changes, or those before the parameter before. console.js adds later ones to the newest
// with nextEvents.
func (q *request) watchPage() (*page, error) {
	v, err := q.watchView()
	if err != nil {
		return nil, err
	}
	if err := v.readBounds(q); err != nil {
		return nil, err
	}

	view := q.cfg.Store.View()
	v.Revision = view.Rev()
	v.Floor = q.cfg.Store.Floor()
	if v.After < v.Floor || v.After > v.Revision { // the history does not continue the browser's list
		v.After = 0
	}
	if v.HasLeases { // a cluster without Kubernetes gets no remark about them
		first, _ := q.firstKey(view, prefixSpan("/registry/"), nil)
		v.HasLeases = first != nil
	}

	for _, part := range q.readable(v.span) {
		if err := v.addChanges(view, part); err != nil {
			return nil, err
		}
	}
	if len(v.Rows) > pageRows {
		v.Rows = v.Rows[:pageRows]
		v.Older = v.Rows[pageRows-1].ID
	}

	v.Stale = q.stale
	p := &page{template: "watch", Title: "Watch", Section: "keys", Live: v.Before == 0, Data: v}
	if p.Live && q.stale {
		p.Title = "! No leader"
	}
	return p, nil
}

// readBounds sets After and Before from the parameters.
func (v *watchView) readBounds(q *request) error {
	before, err := strconv.ParseUint(cmp.Or(q.text("before"), "0"), 10, 63)
	if err != nil {
		return refuse(http.StatusBadRequest, "before is %.40q, which is not the ID of a change.", q.text("before"))
	}
	v.Before = sqlstore.ID(before)

	v.After, err = q.number("after")
	return err
}

// addChanges merges the changes of a span into Rows. It keeps one row more than a page has, which shows that there
// are older ones.
func (v *watchView) addChanges(view sqlstore.View, span sqlstore.Span) error {
	const limit = pageRows + 1
	newest := sqlstore.ChangesOptions{Span: span, Match: v.shows, From: v.After + 1, Before: v.Before, Limit: limit}
	_, err := view.Changes(newest, func(c *sqlstore.Change) error {
		v.Rows = append(v.Rows, rowOf(c, v.base))
		return nil
	})
	if err != nil {
		return err
	}

	slices.SortFunc(v.Rows, func(a, b listRow) int { return cmp.Compare(b.ID, a.ID) })
	v.Rows = v.Rows[:min(len(v.Rows), limit)]
	return nil
}

// nextEvents waits for a change after the parameter after, and then answers as watchPage does.
func (q *request) nextEvents() (*page, error) {
	v, err := q.watchView()
	if err != nil {
		return nil, err
	}
	if err := v.readBounds(q); err != nil {
		return nil, err
	}

	backlog := q.cfg.Store.Rev() - v.After
	canContinue := v.After >= q.cfg.Store.Floor() && backlog >= 0
	if q.text("wait") != "false" && canContinue && backlog <= maxBacklog {
		if err := q.awaitChange(v); err != nil {
			return nil, err
		}
	}

	q.catchUp()
	if !q.identify() { // the login or its permissions may have changed meanwhile
		return redirect("login"), nil
	}
	return q.serveKeys((*request).watchPage)
}

// awaitChange returns when the page may have a change after v.After, when v.Stale is no longer right, or after
// eventsTimeout.
func (q *request) awaitChange(v *watchView) error {
	ctx, cancel := context.WithTimeout(q.http.Context(), eventsTimeout)
	defer cancel()
	stream := q.cfg.Hub.NewStream()
	defer stream.Close()
	if err := stream.Watch(ctx, watch.Request{Span: v.span, Start: v.After + 1, Pieces: true}); err != nil {
		return err
	}

	for ctx.Err() == nil {
		if v.hasNews(ctx, stream, q.mayRead) {
			break
		}
		q.catchUp()
		if q.stale != v.Stale {
			break
		}
	}
	return q.http.Context().Err()
}

// hasNews reads the stream for up to leaderCheckInterval. It reports whether the page may have a new change. That
// includes a stream that has failed, since the history still has the answer.
func (v *watchView) hasNews(ctx context.Context, stream *watch.Stream, mayRead func(key string) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderCheckInterval)
	defer cancel()

	isShown := func(e watch.Event) bool { return mayRead(e.Row.Key) && v.shows(e.Row.Key) }
	for ctx.Err() == nil {
		resp, err := stream.Next(ctx, nil)
		if err != nil {
			return ctx.Err() == nil
		}
		if resp.Canceled || resp.More != 0 || slices.ContainsFunc(resp.Events, isShown) {
			return true
		}
	}
	return false
}
