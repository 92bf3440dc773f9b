package crosssite

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Any in a list stands for all origins, or all hosts.
const Any = "*"

// Guard refuses the requests that browsers send for other sites. Its zero value makes no exceptions.
type Guard struct {
	Origins []string // sites whose pages may send requests, as http://host:port, or Any
	Hosts   []string // names by which browsers may call without TLS, besides addresses and localhost, or Any
	Entries []string // paths to which every site may link

	// OriginHint and HostHint are added to the refusals. They name the settings that make an exception.
	OriginHint, HostHint string
}

// Wrap returns a handler that calls next for all requests that g does not refuse.
func (g Guard) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !g.appliesTo(r):
			next.ServeHTTP(w, r)
		case !slices.Contains(g.Hosts, Any) && !AllowsHost(r, g.Hosts):
			RefuseHost(w, r, "this port", g.HostHint)
		case IsFromOwnPage(r), IsLink(r) && slices.Contains(g.Entries, r.URL.Path):
			next.ServeHTTP(w, r)
		default:
			text := "limpet: this port refuses requests from pages of other sites. To open this page, type its address."
			http.Error(w, strings.TrimSpace(text+" "+g.OriginHint), http.StatusForbidden)
		}
	})
}

// appliesTo returns false for requests of programs, and for those of the sites in g.Origins.
func (g Guard) appliesTo(r *http.Request) bool {
	if len(g.Origins) == 0 {
		return IsFromPage(r)
	}
	// With a list, an Origin alone gets etcd's answer: the request is served, without CORS headers.
	return isBrowser(r) && !ListsOrigin(g.Origins, r.Header.Get("Origin"))
}

// IsFromPage reports whether a browser has sent r, or a client that acts as one.
func IsFromPage(r *http.Request) bool { return isBrowser(r) || claimsPage(r) }

// ListsOrigin reports whether a list has an origin, or Any. Browsers leave the usual port out of an origin, and the
// list has it.
func ListsOrigin(list []string, origin string) bool {
	withPort := origin + ":80"
	if strings.HasPrefix(origin, "https://") {
		withPort = origin + ":443"
	}
	return slices.Contains(list, Any) || slices.Contains(list, origin) || slices.Contains(list, withPort)
}

// RefuseHost answers a request that AllowsHost does not allow. who is the subject of the message, and hint is added
// to it.
func RefuseHost(w http.ResponseWriter, r *http.Request, who, hint string) {
	text := fmt.Sprintf("limpet: %s does not answer to the name %.100q in a browser without TLS, "+
		"since another site could have pointed that name here. Use the machine's address. %s", who, Host(r), hint)
	http.Error(w, strings.TrimSpace(text), http.StatusMisdirectedRequest)
}
