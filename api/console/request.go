package console

import (
	"context"
	"crypto/hmac"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/raftfsm/auth"
	"limpet/sqlstore"
)

// maxFormBytes bounds a form, and maxValueFormBytes one with a value. A line end takes six bytes there.
const (
	maxFormBytes      = 16 << 10
	maxValueFormBytes = maxFormBytes + 6*maxEditBytes
)

const howToPermit = "root can allow it with: etcdctl role grant-permission"

// request is one request to the console, with its user.
type request struct {
	*Console
	http *http.Request
	out  http.ResponseWriter
	// ownPort is set if the request has come to the console's own port, and not to the client port.
	ownPort bool

	rules   *auth.Rules // nil before identify
	caller  auth.Caller
	session string // empty unless the user has logged in by password or code
	stale   bool   // no leader has confirmed that this member is up to date
}

func (q *request) isPost() bool { return q.http.Method == http.MethodPost }

// ownURL returns the URL of the request, without the host.
func (q *request) ownURL() string {
	return (&url.URL{Path: q.http.URL.Path, RawQuery: q.http.URL.RawQuery}).String()
}

// catchUp waits a moment until this member has all that the cluster has acknowledged.
func (q *request) catchUp() {
	ctx, cancel := context.WithTimeout(q.http.Context(), leaderTimeout)
	defer cancel()
	q.stale = q.cfg.Node.Leader() == 0 || q.cfg.API.LinearizableRead(ctx) != nil
}

// identify finds the user under the current rules. It returns false if the user must log in.
func (q *request) identify() bool {
	q.rules, q.caller, q.session = q.cfg.Node.Rules(), auth.Caller{}, ""
	if !q.needsLogin() {
		return true
	}
	user := q.cfg.API.CertUser(q.http)
	if cookie, err := q.http.Cookie(q.cookie("").Name); err == nil {
		if name := q.sessions.user(cookie.Value, q.boundAddress(), q.rules); name != "" {
			user, q.session = name, cookie.Value
		}
	}
	if !q.rules.Enabled() {
		return q.session != ""
	}
	if q.rules.User(user) == nil {
		return false
	}
	q.caller = auth.Caller{User: user, Revision: q.rules.Revision()}
	return true
}

func (q *request) needsLogin() bool { return q.ownPort || q.rules.Enabled() }

// mayChange reports whether the console is more than read only. A verified certificate counts as authentication, and
// so does a code that has come over TLS.
func (q *request) mayChange() bool {
	isProven := q.http.TLS != nil && (q.ownPort || len(q.http.TLS.VerifiedChains) > 0)
	return q.rules.Enabled() || q.cfg.Writable || q.isLocal(q.http) || isProven
}

// readForm parses the parameters.
func (q *request) readForm(hasValue bool) error {
	limit := int64(maxFormBytes)
	if hasValue {
		limit = maxValueFormBytes
	}
	if len(q.http.URL.RawQuery) > maxFormBytes {
		return refuse(http.StatusRequestURITooLong, "This address is too long. Search for the start of the key.")
	}
	if q.isPost() {
		_ = http.NewResponseController(q.out).SetReadDeadline(time.Now().Add(transferTimeout)) // only connections without a network have none
	}
	q.http.Body = http.MaxBytesReader(q.out, q.http.Body, limit)
	if err := q.http.ParseForm(); err != nil {
		return refuse(http.StatusBadRequest, "The request cannot be read (%v). Nothing was changed.", err)
	}
	return nil
}

// hasToken reports whether a POST has the token that its route needs.
func (q *request) hasToken(route string, loggedIn bool) bool {
	sent := []byte(q.http.PostForm.Get("token"))
	switch route {
	case "logout": // it must work in every tab, also in one from an earlier login or an earlier process
		return true
	case "login": // the first of two clicks may have begun a session
		return hmac.Equal(sent, []byte(q.sessions.loginToken(q.http.Host)))
	}
	return loggedIn && hmac.Equal(sent, []byte(q.token()))
}

// outdatedPage refuses a form, and gives the user's text back.
func (q *request) outdatedPage() *page {
	form := &change{Key: q.text("key"), Text: q.text("value")}
	return &page{template: "outdated", Title: "Nothing was changed", status: http.StatusForbidden, Data: form}
}

func (q *request) text(name string) string { return q.http.Form.Get(name) }

// number returns 0 if the parameter is missing.
func (q *request) number(name string) (int64, error) {
	if q.text(name) == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(q.text(name), 10, 41) // the bits of a revision
	if err != nil {
		return 0, refuse(http.StatusBadRequest, "%s is %.40q, which is not a valid number.", name, q.text(name))
	}
	return int64(n), nil
}

func (q *request) mayRead(key string) bool { return q.rules.Read(q.caller, []byte(key), nil) == nil }

// key returns the key in a parameter. It is the inverse of keyRef.
func (q *request) key(name string) (string, error) {
	start, idText, isLong := strings.Cut(q.text(name), longKeyMark)
	if start = unescapeKey(start); !isLong {
		return start, nil
	}
	id, _ := strconv.ParseInt(idText, 10, 64)
	c, err := oneChange(q.cfg.Store.View(), sqlstore.ChangesOptions{Span: prefixSpan(start), After: sqlstore.ID(max(id, 1) - 1), Oldest: true})
	if err != nil || c == nil || int64(c.ID) != id || !q.mayRead(c.Key) {
		return "", refuse(http.StatusNotFound, "This link is out of date. Open the key from the list again.")
	}
	return c.Key, nil
}

// readableKey returns the parameter key, if the user may read that key.
func (q *request) readableKey() (string, error) {
	key, err := q.key("key")
	switch {
	case err != nil:
		return "", err
	case key == "":
		return "", refuse(http.StatusBadRequest, "A key cannot be empty.")
	case !q.mayRead(key):
		return "", refuse(http.StatusForbidden, "%s may not read this key. "+howToPermit, q.caller.User)
	}
	return key, nil
}

// readable returns the parts of span that the user may read, sorted.
func (q *request) readable(span sqlstore.Span) []sqlstore.Span {
	return intersect(span, q.rules.Readable(q.caller))
}

// intersect returns the parts of span that are in ranges.
func intersect(span sqlstore.Span, ranges [][2]string) (parts []sqlstore.Span) {
	for _, r := range ranges {
		part := sqlstore.Span{Key: max(r[0], span.Key), End: min(r[1], span.End)}
		if part.End == "" { // one of them has no end
			part.End = max(r[1], span.End)
		}
		if part.End == "" || part.Key < part.End {
			parts = append(parts, part)
		}
	}
	return parts
}

// prefixSpan returns the keys that begin with prefix.
func prefixSpan(prefix string) sqlstore.Span {
	end, _ := sqlstore.End([]byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix)))
	return sqlstore.Span{Key: prefix, End: end}
}

// oneChange returns the newest change that the options select, or the oldest; nil if there is none.
func oneChange(v sqlstore.View, o sqlstore.ChangesOptions) (found *sqlstore.Change, err error) {
	o.Limit = 1
	_, err = v.Changes(o, func(c *sqlstore.Change) error { found = c; return nil })
	return found, err
}

// version returns the change that made key what it was at rev, with its value. It may be a deletion, and is nil if
// the history has none. If rev is 0, it is the newest one.
func (q *request) version(key string, rev int64) (*sqlstore.Change, error) {
	v, err := q.viewAt(rev)
	if err != nil {
		return nil, err
	}
	c, err := oneChange(v, sqlstore.ChangesOptions{Span: sqlstore.Span{Key: key, Single: true}, Values: true})
	if err == nil && rev != 0 && rev < v.Rev() && (c == nil || c.ID.Rev() > rev) {
		return nil, sqlstore.ErrCompacted
	}
	return c, err
}

// viewAt returns the newest view if rev is 0. Below the floor it returns that of the floor, which still has the
// versions that were current then.
func (q *request) viewAt(rev int64) (sqlstore.View, error) {
	if rev == 0 {
		return q.cfg.Store.View(), nil
	}
	return q.cfg.Store.At(max(rev, q.cfg.Store.Floor()))
}
