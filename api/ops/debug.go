package ops

import (
	"encoding/json"
	"expvar"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"slices"
	"strings"

	"limpet/internal/localnet"
)

// debugPath is where the pages begin that show the inside of the process. They are only served through
// restrictDebug, and never with CORS headers.
const debugPath = "/debug/"

// debugPages serves the pages below debugPath. Without profiles, the profiler's pages are missing, as in
// etcd.
func debugPages(m *Metrics, profiles bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/vars", m.serveVars)
	if profiles {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// restrictDebug calls pages for requests from this machine (over loopback or a unix socket) and from root. If
// root is nil, only this machine counts. etcd shows these pages to everybody.
//
// Headers such as X-Forwarded-For are ignored, as anybody can write them. A page in a browser on this machine
// can send requests to loopback, too. So requests from other pages are refused, even root's, and loopback
// only counts if the URL has an address or "localhost": another name may have been pointed here by its owner
// (DNS rebinding).
func restrictDebug(root func(*http.Request) bool, pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case isFromOtherPage(r):
			http.Error(w, "limpet: "+debugPath+" refuses requests from other web pages: "+
				"type its address in the browser", http.StatusForbidden)
		case IsLocal(r), root != nil && root(r):
			pages.ServeHTTP(w, r)
		default:
			http.Error(w, "limpet: "+debugPath+" is only for the user root and for local clients. "+
				"Connect from the member's machine, with localhost or 127.0.0.1 in the URL", http.StatusForbidden)
		}
	})
}

// IsLocal reports whether r came over a unix socket, whose file mode restricts who can connect, or
// over loopback to an address or to localhost.
func IsLocal(r *http.Request) bool {
	if here, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && here.Network() == "unix" {
		return true
	}
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && from.Addr().Unmap().IsLoopback() && isAddressOrLocalhost(r.Host)
}

// isAddressOrLocalhost reports whether host is reached without DNS.
func isAddressOrLocalhost(host string) bool {
	host = localnet.HostOf(host)
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || strings.EqualFold(host, "localhost")
}

// isFromOtherPage reports whether the browser says that a page of another site sends r: by Fetch Metadata, or
// by Origin if the browser does not know that.
func isFromOtherPage(r *http.Request) bool {
	site := r.Header.Values("Sec-Fetch-Site")
	return len(r.Header.Values("Origin")) > 0 ||
		slices.ContainsFunc(site, func(s string) bool { return s != "none" && s != "same-origin" })
}

// serveVars serves /debug/vars: Go's expvars and the two that etcd adds.
func (m *Metrics) serveVars(w http.ResponseWriter, r *http.Request) {
	if !onlyGet(w, r) {
		return
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = fmt.Fprint(w, "{\n")
	expvar.Do(func(kv expvar.KeyValue) { _, _ = fmt.Fprintf(w, "%q: %s,\n", kv.Key, kv.Value) })
	raft, _ := json.Marshal(m.src.Node.Status()) // numbers and strings cannot fail to marshal
	_, _ = fmt.Fprintf(w, "\"file_descriptor_limit\": %d,\n\"raft.status\": %s\n}\n", fileLimit(), raft)
}
