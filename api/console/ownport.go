package console

import (
	"crypto/rand"
	"crypto/subtle"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// This file has what differs on the console's own port. That port demands a login even if authentication is off.
// The member's admin socket gives a code for it.

const (
	// CodeLife is how long a code can be used.
	CodeLife = 10 * time.Minute
	// codeLength gives 60 bits. So a code cannot be guessed in its life, and wrong ones need not lock anybody out.
	codeLength = 12
	// codeRepeatTime is how long the form that has used a code may send it again. A double click does that, and the
	// browser then drops the first response with its cookie.
	codeRepeatTime = 10 * time.Second
)

// loginCode is the one code that is valid. All methods may be called concurrently.
type loginCode struct {
	mu     sync.Mutex // guards the other fields
	text   string     // empty: there is none
	made   time.Time
	used   time.Time // zero until the code is redeemed
	usedBy codeSender
}

// codeSender identifies one login form in one browser.
type codeSender struct{ address, form string }

// codeTypos removes what only groups a code, and replaces digits that no code has by similar letters.
var codeTypos = strings.NewReplacer("-", "", " ", "", "0", "O", "1", "I", "8", "B")

// renew replaces the code.
func (c *loginCode) renew() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.text, c.made = rand.Text()[:codeLength], time.Now()
	c.used = time.Time{}
	return c.text[:4] + "-" + c.text[4:8] + "-" + c.text[8:]
}

// redeem reports whether typed is the code. After the first success, it accepts only a repetition of that request.
func (c *loginCode) redeem(typed string, from codeSender) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	isSame := subtle.ConstantTimeCompare([]byte(codeTypos.Replace(strings.ToUpper(typed))), []byte(c.text)) == 1
	if !isSame || c.text == "" || time.Since(c.made) > CodeLife {
		return false
	}

	if !c.used.IsZero() {
		return from.form != "" && from == c.usedBy && time.Since(c.used) <= codeRepeatTime
	}
	c.used = time.Now()
	c.usedBy = from
	return true
}

// NewCode returns a code for one login on the console's own port, with all rights. It replaces the one before.
func (c *Console) NewCode() string { return c.code.renew() }

// ServeOwnPort serves the console and nothing else, and only after a login.
func (c *Console) ServeOwnPort(w http.ResponseWriter, r *http.Request) {
	if !c.dispatch(w, r, true) {
		http.Error(w, "limpet: this port serves only the console, at /ui/", http.StatusNotFound)
	}
}

// boundAddress returns the address to which a login is bound; empty on the client port. Browsers send a cookie to all
// ports of a host, and under Kubernetes, pods listen on some of these. From a pod's address, the cookie is useless.
func (q *request) boundAddress() string {
	if !q.ownPort {
		return ""
	}
	host, _, _ := net.SplitHostPort(q.http.RemoteAddr) // that port has only TCP
	return host
}
