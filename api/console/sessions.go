package console

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"limpet/api/ops"
	"limpet/auth"
	"limpet/internal/crosssite"
	"limpet/login"
)

const (
	// A login ends after maxIdle without a request, and after maxAge in any case.
	maxIdle = 30 * time.Minute
	maxAge  = 12 * time.Hour
	// maxSessions bounds the logins of one user. A further one ends the one that was used least recently.
	maxSessions = 16
)

// sessions has the logins to this process's console. The API does not know them. All methods may be called
// concurrently.
type sessions struct {
	secret string // from which the tokens in pages follow

	mu   sync.Mutex // guards byID and the sessions
	byID map[[sha256.Size]byte]*session
}

type session struct {
	user         string
	passwordHash []byte // the login ends when the user has another one
	began, used  time.Time
}

func (s *session) hasExpired() bool {
	return time.Since(s.used) > maxIdle || time.Since(s.began) > maxAge
}

func newSessions() *sessions {
	return &sessions{secret: rand.Text(), byID: make(map[[sha256.Size]byte]*session)}
}

// begin returns the ID of a new session.
func (s *sessions) begin(user string, passwordHash []byte) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *session
	count := 0
	for _, other := range s.byID {
		if other.user != user {
			continue
		}
		if count++; oldest == nil || other.used.Before(oldest.used) {
			oldest = other
		}
	}
	maps.DeleteFunc(s.byID, func(_ [sha256.Size]byte, old *session) bool {
		return old.hasExpired() || old == oldest && count >= maxSessions
	})
	id := rand.Text()
	s.byID[sha256.Sum256([]byte(id))] = &session{user, passwordHash, time.Now(), time.Now()}
	return id
}

func (s *sessions) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, sha256.Sum256([]byte(id)))
}

// user returns the user of a session; empty if there is none, or if it has ended.
func (s *sessions) user(id string, rules *auth.Rules) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.byID[sha256.Sum256([]byte(id))]
	if found == nil || found.hasExpired() {
		return ""
	}
	if u := rules.User(found.user); u == nil || !bytes.Equal(u.Hash, found.passwordHash) {
		return ""
	}
	found.used = time.Now()
	return found.user
}

// token returns what the forms of a page must send back. It differs between users with different rights.
func (q *request) token() string {
	mac := hmac.New(sha256.New, []byte(q.sessions.secret))
	_, _ = fmt.Fprintf(mac, "%q %q %q %t", q.http.Host, q.caller.User, q.session, q.mayChange()) // a hash returns no error
	return fmt.Sprintf("%x", mac.Sum(nil)[:16])
}

// cookie returns the cookie of a session. Its name has the member's ID, since all ports of a host share their cookies.
func (q *request) cookie(id string) *http.Cookie {
	return &http.Cookie{
		Name: fmt.Sprintf("limpet-%x", q.cfg.Node.Status().MemberID), Value: id, Path: ops.ConsolePath, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: q.http.TLS != nil || strings.HasPrefix(q.http.Header.Get("Origin"), "https:"),
	}
}

type loginForm struct {
	Next, User, Error string
	Plain             bool // the password would cross a network without TLS
}

func (q *request) logIn() (*page, error) {
	form := &loginForm{Next: ops.ConsolePath, User: q.http.PostFormValue("user"), Plain: q.http.TLS == nil && !isLoopbackHost(crosssite.Host(q.http))}
	if u, err := url.Parse(q.text("next")); err == nil {
		if r := strings.TrimPrefix(u.Path, ops.ConsolePath); strings.Trim(r, "abcdefghijklmnopqrstuvwxyz") == "" {
			form.Next = (&url.URL{Path: ops.ConsolePath + r, RawQuery: u.RawQuery}).String()
		}
	}
	p := &page{template: "login", Title: "Log in", Data: form}
	if !q.rules.Enabled() {
		return redirect(""), nil
	}
	if !q.isPost() {
		return p, nil
	}
	q.catchUp() // the password may be new
	rules := q.cfg.Node.Rules()
	switch err := q.cfg.API.CheckPassword(q.http, rules, form.User, q.http.PostFormValue("password")); {
	case err == nil:
		q.sessions.end(q.session)
		http.SetCookie(q.out, q.cookie(q.sessions.begin(form.User, rules.User(form.User).Hash)))
		return &page{location: form.Next}, nil
	case errors.Is(err, login.ErrTooManyLogins):
		p.status, form.Error = http.StatusTooManyRequests, "Too many attempts from your address. Wait a moment, and try again."
	default:
		p.status, form.Error = http.StatusForbidden, "The user or the password is wrong."
	}
	return p, nil
}

func (q *request) logOut() (*page, error) {
	q.sessions.end(q.session)
	cookie := q.cookie("")
	cookie.MaxAge = -1
	http.SetCookie(q.out, cookie)
	return redirect("login"), nil
}
