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
	"limpet/internal/crosssite"
	"limpet/login"
	"limpet/raftfsm/auth"
)

const (
	// A login ends after maxIdle without a request, and after maxAge in any case.
	maxIdle = 30 * time.Minute
	maxAge  = 12 * time.Hour
	// maxCodeAge replaces both for a login by code, since the next one needs a shell on the board.
	maxCodeAge = 7 * 24 * time.Hour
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
	byCode       bool   // the user is root then, whatever its password
	address      string // see request.boundAddress
	began, used  time.Time
}

func (s *session) hasExpired() bool {
	if s.byCode {
		return time.Since(s.began) > maxCodeAge
	}
	return time.Since(s.used) > maxIdle || time.Since(s.began) > maxAge
}

func newSessions() *sessions {
	return &sessions{secret: rand.Text(), byID: make(map[[sha256.Size]byte]*session)}
}

// begin returns the ID of a new session.
func (s *sessions) begin(next session) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *session
	count := 0
	for _, other := range s.byID {
		if other.user != next.user {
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
	next.began, next.used = time.Now(), time.Now()
	s.byID[sha256.Sum256([]byte(id))] = &next
	return id
}

func (s *sessions) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, sha256.Sum256([]byte(id)))
}

// user returns the user of a session; empty if there is none, or if it has ended.
func (s *sessions) user(id, address string, rules *auth.Rules) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.byID[sha256.Sum256([]byte(id))]
	if found == nil || found.hasExpired() || found.address != address {
		return ""
	}
	u := rules.User(found.user)
	hasPassword := rules.Enabled() && u != nil && bytes.Equal(u.Hash, found.passwordHash)
	if !found.byCode && !hasPassword {
		return ""
	}
	found.used = time.Now()
	return found.user
}

// token returns what the forms of a page must send back. It differs between users with different rights.
func (q *request) token() string {
	return q.sessions.sign(fmt.Sprintf("%q %q %q %t", q.http.Host, q.caller.User, q.session, q.mayChange()))
}

// loginToken returns the token of the login form, which does not depend on the current login.
func (s *sessions) loginToken(host string) string { return s.sign(fmt.Sprintf("login %q", host)) }

func (s *sessions) sign(text string) string {
	mac := hmac.New(sha256.New, []byte(s.secret))
	_, _ = mac.Write([]byte(text)) // a hash returns no error
	return fmt.Sprintf("%x", mac.Sum(nil)[:16])
}

// cookie returns the cookie of a session. Its name has the member's ID and the kind of port, since all ports of a host
// share their cookies.
func (q *request) cookie(id string) *http.Cookie {
	c := &http.Cookie{
		Name: fmt.Sprintf("limpet-%x", q.cfg.Node.Status().MemberID), Value: id, Path: ops.ConsolePath,
		HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: q.http.TLS != nil || strings.HasPrefix(q.http.Header.Get("Origin"), "https:"),
	}
	if q.ownPort {
		c.Name += "-ui"
	}
	return c
}

type loginForm struct {
	Next, User, Error string
	Token             string
	ID                string // random; it tells a form that is sent twice from another one with the same code
	Plain             bool   // the password or the code would cross a network without TLS
	Code, Password    bool   // which of them are accepted
}

func (q *request) logIn() (*page, error) {
	form := &loginForm{Next: ops.ConsolePath, User: q.http.PostFormValue("user"), Code: q.ownPort}
	form.Token = q.sessions.loginToken(q.http.Host)
	form.ID = rand.Text()
	form.Password, form.Plain = q.rules.Enabled(), q.http.TLS == nil && !isLoopbackHost(crosssite.Host(q.http))
	if u, err := url.Parse(q.text("next")); err == nil {
		if r := strings.TrimPrefix(u.Path, ops.ConsolePath); strings.Trim(r, "abcdefghijklmnopqrstuvwxyz") == "" {
			form.Next = (&url.URL{Path: ops.ConsolePath + r, RawQuery: u.RawQuery}).String()
		}
	}
	p := &page{template: "login", Title: "Log in", Data: form}
	if !q.needsLogin() {
		return redirect(""), nil
	}
	if !q.isPost() {
		return p, nil
	}
	check := q.checkPassword
	if form.Code && (q.http.PostForm.Has("code") || !form.Password) {
		check = q.checkCode
	}
	next, refused := check()
	if refused != nil {
		p.status, form.Error = refused.status, refused.text
		return p, nil
	}
	q.sessions.end(q.session)
	next.address = q.boundAddress()
	cookie := q.cookie(q.sessions.begin(next))
	if next.byCode { // else it ends when the browser is closed, which a phone does by itself
		cookie.MaxAge = int(maxCodeAge.Seconds())
	}
	http.SetCookie(q.out, cookie)
	return &page{location: form.Next}, nil
}

func (q *request) checkPassword() (session, *refusal) {
	q.catchUp() // the password may be new
	rules, user := q.cfg.Node.Rules(), q.http.PostFormValue("user")
	switch err := q.cfg.API.CheckPassword(q.http, rules, user, q.http.PostFormValue("password")); {
	case err == nil:
		return session{user: user, passwordHash: rules.User(user).Hash}, nil
	case errors.Is(err, login.ErrTooManyLogins):
		const text = "Too many attempts from your address. Wait a moment, and try again."
		return session{}, &refusal{http.StatusTooManyRequests, text}
	}
	return session{}, &refusal{http.StatusForbidden, "The user or the password is wrong."}
}

func (q *request) checkCode() (session, *refusal) {
	from := codeSender{address: q.boundAddress(), form: q.http.PostFormValue("form")}
	if !q.code.redeem(q.http.PostFormValue("code"), from) {
		return session{}, &refusal{http.StatusForbidden, "This code is wrong, expired or already used. Get a new one."}
	}
	q.cfg.Logger.Info("a browser has logged in to the console with a code", "remote", q.http.RemoteAddr)
	return session{user: auth.Root, byCode: true}, nil
}

func (q *request) logOut() (*page, error) {
	q.sessions.end(q.session)
	cookie := q.cookie("")
	cookie.MaxAge = -1
	http.SetCookie(q.out, cookie)
	return redirect("login"), nil
}
