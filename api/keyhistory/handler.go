package keyhistory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"limpet/api/httpmemory"
	"limpet/raftfsm/auth"
	"limpet/sqlstore"
)

const (
	// HistoryPath serves the changes of keys, a Line each. Parameters: key and range_end, as in etcd and percent-encoded;
	// from, a revision; after, the ID of a change; limit, up to MaxChanges; oldest=true for the oldest changes instead of
	// the newest; values=true; local=true to read what this member has, without asking the cluster.
	HistoryPath = "/limpet/v1/history"
	// RevisionPath serves a Found. Parameters: at, for the newest revision that is not later than this time in Unix
	// milliseconds; or revision, for the time of that revision; and local, as above.
	RevisionPath = "/limpet/v1/revision"

	// MaxChanges is the most changes in one answer. Their IDs, 16 bytes each, are collected before the first is sent.
	MaxChanges     = 10000
	defaultChanges = 100
	// writeTimeout is for clients that stop reading.
	writeTimeout = 30 * time.Second
)

// Config connects a Handler to the member. All fields are required.
type Config struct {
	Store *sqlstore.Store
	// Ready returns when the store has everything that was acknowledged before the call or, if local, when
	// this member serves clients.
	Ready func(ctx context.Context, local bool) error
	// MayRead returns an error of package auth unless the sender of r may read the keys from key to end, a
	// range as in etcd. While the answer is sent, still returns an error as soon as that may have changed.
	MayRead func(r *http.Request, key, end []byte) (still func() error, err error)
	// Known reports whether a known user sends r, or authentication is disabled.
	Known func(r *http.Request) bool
}

// Handler serves HistoryPath and RevisionPath. It may be used concurrently.
type Handler struct {
	cfg Config
	mux *http.ServeMux
}

// New returns a Handler.
func New(cfg Config) *Handler {
	f := &Handler{cfg: cfg, mux: http.NewServeMux()}
	f.mux.HandleFunc(HistoryPath, f.history)
	f.mux.HandleFunc(RevisionPath, f.revision)
	return f
}

// WithFallback returns a handler that serves this package's paths, and calls other for the rest.
func (h *Handler) WithFallback(other http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != HistoryPath && r.URL.Path != RevisionPath:
			other.ServeHTTP(w, r)
		case r.Method != http.MethodGet:
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		default:
			h.mux.ServeHTTP(w, r)
		}
	})
}

const noUserMessage = "limpet: authentication is enabled: send a user's token in the header Authorization, or a user's certificate"

func (h *Handler) history(w http.ResponseWriter, r *http.Request) {
	q := newQuery(r)
	key, end, ask, local := q.history()
	if q.err != nil {
		http.Error(w, "limpet: "+q.err.Error(), http.StatusBadRequest)
		return
	}
	if err := h.cfg.Ready(r.Context(), local); err != nil {
		http.Error(w, "limpet: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	still, err := h.cfg.MayRead(r, key, end)
	if err != nil {
		refuse(w, err)
		return
	}
	if !httpmemory.ReserveAnswer(r, changesMemory(ask)) {
		http.Error(w, httpmemory.ErrNoMemory.Error(), http.StatusServiceUnavailable)
		return
	}
	h.sendChanges(w, ask, still)
}

// changesMemory returns how many bytes sendChanges may need: for the rows that are read ahead, and one as JSON.
func changesMemory(ask sqlstore.ChangesOptions) int64 {
	if ask.Values {
		return 6 << 20
	}
	return 256 << 10
}

// history returns the parameters of HistoryPath.
func (q *query) history() (key, rangeEnd []byte, ask sqlstore.ChangesOptions, local bool) {
	key, rangeEnd = []byte(q.values.Get("key")), []byte(q.values.Get("range_end"))
	end, single := sqlstore.End(key, rangeEnd)
	ask = sqlstore.ChangesOptions{
		Span: sqlstore.Span{Key: string(key), End: end, Single: single},
		From: q.number("from", 0, 0), After: sqlstore.ID(q.number("after", 0, 0)),
		Limit:  int(q.number("limit", defaultChanges, 1)),
		Oldest: q.flag("oldest"), Values: q.flag("values"),
	}
	switch {
	case len(key) == 0:
		q.fail("key is empty; give a percent-encoded key (with range_end, the first key of the range)")
	case ask.Limit > MaxChanges:
		q.fail(fmt.Sprintf("limit is %d, want at most %d; use the after parameter to get the rest",
			ask.Limit, MaxChanges))
	case ask.From > maxRevision:
		q.fail(fmt.Sprintf("from is %d, want at most %d", ask.From, maxRevision))
	}
	return key, rangeEnd, ask, q.flag("local")
}

// maxRevision is the largest revision that fits into the ID of a change.
const maxRevision int64 = 1<<41 - 1

// refuse answers with an error of MayRead.
func refuse(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, auth.ErrDenied):
		http.Error(w, "limpet: permission denied: to see the history, the user needs read access to all of these keys",
			http.StatusForbidden)
	case errors.Is(err, auth.ErrUserEmpty):
		http.Error(w, noUserMessage, http.StatusUnauthorized)
	default:
		http.Error(w, "limpet: the token is not valid, or older than the last change of users and roles: log in again", http.StatusUnauthorized)
	}
}

// sendChanges sends the changes, with a piece of their values in memory at a time.
func (h *Handler) sendChanges(w http.ResponseWriter, ask sqlstore.ChangesOptions, still func() error) {
	w.Header().Set("Content-Type", "application/jsonl")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	enc, control := json.NewEncoder(w), http.NewResponseController(w)
	send := func(l Line) error {
		_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // only connections without a network have no deadlines
		return enc.Encode(l)
	}
	view := h.cfg.Store.View()
	if send(Line{Head: &Head{Revision: view.Rev(), Floor: h.cfg.Store.Floor()}}) != nil {
		return
	}
	gone := false
	more, err := view.Changes(ask, func(c *sqlstore.Change) error {
		if err := still(); err != nil {
			return err
		}
		err := send(Line{Change: &Change{
			Revision: c.ID.Rev(), ID: int64(c.ID), Time: c.Time, Key: c.KeyBytes(), Create: c.Create, Version: c.Version,
			Lease: c.Lease, Size: c.Size, Before: c.PreviousSize, Value: c.Value,
		}})
		gone = err != nil
		return err
	})
	switch {
	case gone:
	case errors.Is(err, sqlstore.ErrCompacted):
		_ = send(Line{Error: "a compaction has removed part of the history while it was read: try again"})
	case err != nil:
		_ = send(Line{Error: withoutPackage(err)})
	default:
		_ = send(Line{End: &End{More: more}})
	}
	_ = control.SetWriteDeadline(time.Time{})
}

// withoutPackage returns an error's text without the name of the package that begins it.
func withoutPackage(err error) string {
	if _, text, ok := strings.Cut(err.Error(), ": "); ok {
		return text
	}
	return err.Error()
}

func (h *Handler) revision(w http.ResponseWriter, r *http.Request) {
	q := newQuery(r)
	at, rev := q.number("at", -1, 0), q.number("revision", -1, 0)
	local := q.flag("local")
	switch {
	case at >= 0 && rev >= 0:
		q.fail("use either at or revision, not both")
	case rev > maxRevision:
		q.fail(fmt.Sprintf("revision is %d, want at most %d", rev, maxRevision))
	}
	if q.err != nil {
		http.Error(w, "limpet: "+q.err.Error(), http.StatusBadRequest)
		return
	}
	if err := h.cfg.Ready(r.Context(), local); err != nil {
		http.Error(w, "limpet: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	if !h.cfg.Known(r) {
		http.Error(w, noUserMessage, http.StatusUnauthorized)
		return
	}
	found, err := h.find(at, rev)
	if err != nil {
		http.Error(w, "limpet: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(found) // the client may have left
}

// find returns the revision of a time, or the time of a revision. The parameter that is not used is negative.
func (h *Handler) find(at, rev int64) (*Found, error) {
	s := h.cfg.Store
	view := s.View()
	out := &Found{Newest: Moment{Revision: view.Rev()}}
	newest, err := s.FirstChange(view.Rev())
	if err != nil {
		return nil, err
	}
	out.Newest.Time = newest.Time
	var (
		m  sqlstore.Moment
		ok bool
	)
	switch {
	case at >= 0:
		m, ok, err = view.AsOf(at)
	case rev >= 0:
		m, err = s.FirstChange(rev)
		ok = rev <= view.Rev() && rev >= max(s.Floor(), sqlstore.Initial)
		if m.Rev != rev { // the first revision has no time, nor has one that "limpet recover" left out
			m = sqlstore.Moment{Rev: rev}
		}
	}
	if err != nil {
		return nil, err
	}
	// Read last, as a compaction may have removed what was found.
	floor := s.Floor()
	oldest, err := s.FirstChange(max(floor, sqlstore.Initial))
	if err != nil {
		return nil, err
	}
	out.Oldest = Moment{Revision: max(floor, sqlstore.Initial)}
	if oldest.Rev != 0 && (oldest.Rev == floor || floor < 0) {
		out.Oldest = Moment{oldest.Rev, oldest.Time}
	}
	if ok && m.Rev >= floor {
		out.Found = &Moment{m.Rev, m.Time}
	}
	return out, nil
}

// query reads the parameters of a request. err is the first error.
type query struct {
	values url.Values
	err    error
}

// newQuery refuses unknown parameters: without this, a misspelled limit would have no effect.
func newQuery(r *http.Request) *query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &query{values: values, err: err}
	for name, v := range values {
		if !slices.Contains(parameters[r.URL.Path], name) || len(v) > 1 {
			q.fail(fmt.Sprintf("%.40q is unknown or given twice; the parameters are %s", name, strings.Join(parameters[r.URL.Path], ", ")))
		}
	}
	return q
}

var parameters = map[string][]string{
	HistoryPath:  {"key", "range_end", "from", "after", "limit", "oldest", "values", "local"},
	RevisionPath: {"at", "revision", "local"},
}

func (q *query) fail(text string) {
	if q.err == nil {
		q.err = errors.New(text)
	}
}

func (q *query) number(name string, otherwise, least int64) int64 {
	text := q.values.Get(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < least {
		q.fail(fmt.Sprintf("%s is %.40q, want a number of at least %d", name, text, least))
	}
	return n
}

func (q *query) flag(name string) bool {
	text := q.values.Get(name)
	if text == "" {
		return false
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		q.fail(fmt.Sprintf("%s is %.40q, want true or false", name, text))
	}
	return on
}
