package ops

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"limpet/internal/crosssite"
	"limpet/internal/localnet"
)

// anything in a list means all origins, or all hosts.
const anything = "*"

// ConsolePath is where the pages of the console begin. No other page may read them.
const ConsolePath = "/ui/"

// Access restricts requests to the client port by the page they come from and by the name they call the
// member by, as etcd's --cors and --host-whitelist. An empty list allows everything.
type Access struct {
	Origins []string // whose pages may read answers, as http://host:port, or anything
	Hosts   []string // names by which clients without TLS may call this member, or anything

	// OnlyPrograms leaves the CORS headers out of answers to browsers. A page of another site could otherwise read
	// such an answer from the browser's cache, without a request that could be refused.
	OnlyPrograms bool
}

func contains(list []string, what string) bool {
	return len(list) == 0 || slices.Contains(list, anything) || slices.Contains(list, what)
}

// allowsOrigin reports whether pages of origin may read answers.
func (a *Access) allowsOrigin(origin string) bool {
	return len(a.Origins) == 0 || crosssite.ListsOrigin(a.Origins, origin)
}

// MayConnect reports whether r may open a websocket. If Origins are listed, r has to come from a page of one
// of them, or of this host. Without this check every page could read what is sent over a websocket, as it can
// with etcd.
func (a *Access) MayConnect(r *http.Request) bool {
	return a.allowsOrigin(r.Header.Get("Origin")) || crosssite.NamesOwnHost(r, "Origin")
}

// Guard returns a handler that refuses requests that a does not allow, and calls next for the others. It adds
// the headers by which a browser lets a page read the answer, and answers OPTIONS itself, except below
// debugPath and ConsolePath.
func (a *Access) Guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := localnet.HostOf(r.Host); r.TLS == nil && !contains(a.Hosts, host) {
			http.Error(w, fmt.Sprintf("limpet: this member refuses the hostname %q without TLS, to prevent DNS "+
				"rebinding: use https, or add the name to --host-whitelist", host), http.StatusMisdirectedRequest)
			return
		}
		if strings.HasPrefix(r.URL.Path, debugPath) || strings.HasPrefix(r.URL.Path, ConsolePath) {
			next.ServeHTTP(w, r)
			return
		}
		if origin := a.allowedOrigin(r); origin != "" {
			h := w.Header()
			h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			h.Set("Access-Control-Allow-Origin", origin)
			h.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
		}
		if r.Method == http.MethodOptions {
			w.WriteHeader(http.StatusOK)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// allowedOrigin returns the origin whose pages may read the answer to r, or "".
func (a *Access) allowedOrigin(r *http.Request) string {
	if a.OnlyPrograms && crosssite.IsFromPage(r) {
		return ""
	}
	if contains(a.Origins, anything) {
		return anything
	}
	if origin := r.Header.Get("Origin"); a.allowsOrigin(origin) {
		return origin
	}
	return ""
}
