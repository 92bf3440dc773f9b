package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"limpet/api"
	"limpet/api/httpmemory"
	"limpet/api/ops"
	"limpet/api/watch"
	"limpet/backup/snapshot"
	"limpet/cluster/report"
	"limpet/internal/crosssite"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/sqlstore"
	"limpet/sqlstore/wear"
)

const (
	// maxBusy is how many pages with keys are made at a time. Each may need some megabytes.
	maxBusy = 2
	// pageBytes is reserved for such a page until the browser has it.
	pageBytes = 4 << 20
	// leaderTimeout is how long a page waits for the leader. After that, it shows what this member has.
	leaderTimeout = time.Second
	// transferTimeout bounds the time for a form to arrive, and for a page to be read.
	transferTimeout = time.Minute
)

// Config connects a Console to its member. All fields are required, except AskCurves, Hosts, Writable and OpenPorts.
type Config struct {
	API     *api.Server
	Node    *raftfsm.Node
	Store   *sqlstore.Store
	Hub     *watch.Hub
	Metrics *ops.Metrics
	Wear    *wear.Meter
	Report  func(context.Context) *report.Report
	Name    func() string // of this member
	// AskCurves returns the result of Console.Curves at another member.
	AskCurves func(ctx context.Context, member uint64) ([]byte, error)
	// Snapshots is the folder of this member's snapshots, and SnapshotSchedule empty if it takes none.
	Snapshots        snapshot.Dir
	SnapshotSchedule string

	Hosts     []string // names by which browsers may call without TLS, besides addresses and localhost
	Writable  bool     // keys may be changed without authentication, also from other machines
	OpenPorts []string // the ports that listen on all addresses
	Logger    *slog.Logger
}

// Console serves the pages below ops.ConsolePath. All methods may be called concurrently.
type Console struct {
	cfg       Config
	sessions  *sessions
	code      loginCode
	samples   *samples
	snapshots *snapshotList
	busy      chan struct{} // has a value for each page with keys that is being made
}

// New returns a Console. Its charts need Run.
func New(cfg Config) *Console {
	return &Console{
		cfg: cfg, sessions: newSessions(), samples: &samples{others: make(map[string]fetchedCurves)},
		snapshots: &snapshotList{dir: cfg.Snapshots}, busy: make(chan struct{}, maxBusy),
	}
}

// route is a page or an action.
type route struct {
	serve     func(*request) (*page, error)
	methods   string
	anonymous bool // it needs no login
	readsKeys bool
}

// routes are found by the path below ops.ConsolePath.
var routes = map[string]route{
	"":        {serve: (*request).clusterPage, methods: "GET"},
	"wear":    {serve: (*request).wearPage, methods: "GET"},
	"keys":    {serve: (*request).keysPage, methods: "GET", readsKeys: true},
	"deleted": {serve: (*request).deletedPage, methods: "GET", readsKeys: true},
	"watch":   {serve: (*request).watchPage, methods: "GET", readsKeys: true},
	"events":  {serve: (*request).nextEvents, methods: "GET"},
	"key":     {serve: (*request).keyPage, methods: "GET, POST", readsKeys: true},
	"lease":   {serve: (*request).leasePart, methods: "GET"},
	"history": {serve: (*request).historyPage, methods: "GET, POST", readsKeys: true},
	"edit":    {serve: (*request).edit, methods: "GET, POST", readsKeys: true},
	"delete":  {serve: (*request).delete, methods: "GET, POST", readsKeys: true},
	"restore": {serve: (*request).restore, methods: "GET, POST", readsKeys: true},
	"login":   {serve: (*request).logIn, methods: "GET, POST", anonymous: true},
	"logout":  {serve: (*request).logOut, methods: "POST"},
}

// WithFallback returns a handler that serves the console, and calls other for all other paths.
func (c *Console) WithFallback(other http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !c.dispatch(w, r, false) {
			other.ServeHTTP(w, r)
		}
	})
}

// dispatch answers r and returns true, if it is for the console.
func (c *Console) dispatch(w http.ResponseWriter, r *http.Request, ownPort bool) bool {
	name, ok := strings.CutPrefix(r.URL.Path, ops.ConsolePath)
	wantsPage := strings.HasPrefix(r.Header.Get("Accept"), "text/html")
	switch {
	case ok:
		c.serve(w, r, name, ownPort)
	case r.URL.Path+"/" == ops.ConsolePath, r.URL.Path == "/" && wantsPage:
		http.Redirect(w, r, ops.ConsolePath, http.StatusFound)
	default:
		return false
	}
	return true
}

func (c *Console) serve(w http.ResponseWriter, r *http.Request, name string, ownPort bool) {
	setSecurityHeaders(w.Header(), r)
	if !crosssite.AllowsHost(r, c.cfg.Hosts) {
		crosssite.RefuseHost(w, r, "the console", "Or add this hostname to --ui-hosts, and restart the member.")
		return
	}
	if strings.HasPrefix(name, "static/") && serveStatic(w, r, name) {
		return
	}
	if name == "events" && !httpmemory.MayStay(w, r) {
		return
	}
	q := &request{Console: c, http: r, out: w, ownPort: ownPort}
	p, err := q.answer(name)
	if err != nil {
		p = errorPage(err)
	}
	q.send(p)
}

// answer checks a request, and calls its route.
func (q *request) answer(name string) (*page, error) {
	if !isFromOwnPage(q.http) {
		return &page{template: "elsewhere", Title: "Link from another site", status: http.StatusForbidden, Data: q.ownURL()}, nil
	}
	route, known := routes[name]
	if !known {
		return nil, refuse(http.StatusNotFound, "The console has no such page.")
	}
	if m := q.http.Method; m != http.MethodGet && m != http.MethodPost || !strings.Contains(route.methods, m) {
		q.out.Header().Set("Allow", route.methods)
		return nil, refuse(http.StatusMethodNotAllowed, "This page accepts only %s.", route.methods)
	}
	if route.readsKeys && (!q.ownPort || q.identify()) { // strangers on the own port cause no calls to the leader
		q.catchUp() // before the user's permissions are read
	}
	loggedIn := q.identify()
	switch {
	case !loggedIn && name == "logout":
		return redirect("login"), nil
	case !loggedIn && !route.anonymous && !q.isPost():
		return redirect("login", "next", q.ownURL()), nil
	}
	if err := q.readForm(name == "edit"); err != nil {
		return nil, err
	}
	if q.isPost() && !q.hasToken(name, loggedIn) {
		return q.outdatedPage(), nil
	}
	if route.readsKeys {
		return q.serveKeys(route.serve)
	}
	return route.serve(q)
}

// serveKeys calls serve when there is memory for a page with keys.
func (q *request) serveKeys(serve func(*request) (*page, error)) (*page, error) {
	if !httpmemory.ReserveAnswer(q.http, pageBytes) {
		return nil, httpmemory.ErrNoMemory
	}
	if !wait.Send(q.http.Context().Done(), q.busy, struct{}{}) {
		return nil, q.http.Context().Err()
	}
	defer func() { <-q.busy }()

	return serve(q)
}

// refusal is an error whose text is meant for the user.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

func refuse(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

func errorPage(err error) *page {
	r := &refusal{http.StatusInternalServerError, "The member could not answer: " + err.Error()}
	switch {
	case errors.As(err, &r):
	case errors.Is(err, sqlstore.ErrCompacted):
		r = &refusal{http.StatusGone, "A compaction has removed this revision from the history. Go back, and reload the page."}
	case errors.Is(err, sqlstore.ErrFuture):
		r = &refusal{http.StatusNotFound, "There is no such revision yet."}
	}
	return &page{template: "error", Title: http.StatusText(r.status), status: r.status, Data: r.text}
}

// link returns the URL of a route. pairs are names and values; empty values and zeros are left out.
func link(route string, pairs ...any) string {
	values := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if v := pairs[i+1]; v != "" && v != int64(0) && v != false {
			values.Set(fmt.Sprint(pairs[i]), fmt.Sprint(v))
		}
	}
	return strings.TrimSuffix(ops.ConsolePath+route+"?"+strings.ReplaceAll(values.Encode(), "%2F", "/"), "?")
}

func redirect(route string, pairs ...any) *page { return &page{location: link(route, pairs...)} }
