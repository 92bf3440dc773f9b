package server

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/api/keyhistory"
	"limpet/api/ops"
)

// routeProbe is a request, and the callers who get a text for it, each by its letter in routeCallers.
type routeProbe struct{ request, text, serving, starting string }

// routeCallers has the common names of the callers' certificates. Only l is on the member's machine.
var routeCallers = map[string]string{"a": "", "l": "", "s": "stranger", "u": "alice", "r": "root"}

var routeProbes = map[string][]routeProbe{
	"/version":     {{"GET /version", "etcdserver", "alsur", "alsur"}},
	"/health":      {{"GET /health", `"health"`, "alsur", "alsur"}},
	"/livez":       {{"GET /livez", "ok", "alsur", "alsur"}},
	"/readyz":      {{"GET /readyz/linearizable_read", "ok", "alsur", ""}},
	"/metrics":     {{"GET /metrics", "etcd_server", "alsur", ""}},
	ops.ReportPath: {{"GET " + ops.ReportPath, "members", "lur", "l"}, {"POST " + ops.ReportPath, "board1", "r", ""}},
	"/":            {{"GET /limpet/v1/x", "not found", "alsur", "alsur"}},
	"/ui":          {{"GET /ui/", "leader", "ur", ""}},
	"/debug":       {{"GET /debug/vars", "memstats", "lr", ""}},
	"/v2":          {{"GET /v2/members", "board1", "alsur", ""}, {"GET /v2/auth/users", "alice", "r", ""}},
	"/v3":          {{"POST /v3/kv/range", `"kvs"`, "", ""}},
	"/v3beta":      {{"POST /v3beta/kv/range", `"kvs"`, "", ""}},
	ops.WearPath:   {{"GET " + ops.WearPath, `{"`, "ur", ""}},

	keyhistory.HistoryPath:  {{"GET " + keyhistory.HistoryPath + "?key=k", `"end"`, "r", ""}},
	keyhistory.RevisionPath: {{"GET " + keyhistory.RevisionPath + "?revision=2", `"revision"`, "ur", ""}},
}

// callers returns the letters of the callers to whom h answers with the probe's text.
func (p routeProbe) callers(h http.Handler) (letters string) {
	for letter := range strings.SplitSeq("alsur", "") {
		method, target, _ := strings.Cut(p.request, " ")
		r := httptest.NewRequest(method, "https://127.0.0.1"+target, strings.NewReader(`{"key":"aw=="}`))
		if name := routeCallers[letter]; name != "" {
			chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
			r.TLS = &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
		} else if letter == "l" {
			r.RemoteAddr = "127.0.0.1:1"
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if strings.Contains(w.Body.String(), p.text) {
			letters += letter
		}
	}
	return letters
}

// TestRoutes walks the table with each kind of caller, with authentication on.
func TestRoutes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		cfg := newConfig(t)
		cfg.Name, cfg.V2, cfg.AutoTLS, cfg.ClientTLS.ClientAuth = "board1", true, true, true
		cfg.ListenClientURLs = []string{cfg.ListenClientURLs[0], strings.Replace(freeURL(t), "http:", "https:", 1)}
		m := start(t, cfg)
		m.put("k", "v")
		add := &pb.AuthUserAddRequest{Name: "alice", Password: "pw"}
		mustDo(t, errorOf(pb.NewAuthClient(m.conn).UserAdd(t.Context(), add)))
		enableAuth(t, m)
		for route, access := range routes {
			if routeProbes[route] == nil {
				t.Errorf("routeProbes lacks %s", route)
			}
			for _, p := range routeProbes[route] {
				serving := p.callers(newRouter(m.local, &m.Server.later, false))
				starting := p.callers(newRouter(m.local, new(laterParts), false))
				if serving != p.serving || starting != p.starting {
					t.Errorf("%+v: got %q, and %q during the start", p, serving, starting)
				}
				p.text = "not found"
				got := p.callers(newRouter(m.local, new(laterParts), true))
				if (got == "") != (access == forProbes) {
					t.Errorf("on the port for metrics, %q do not find %s", got, p.request)
				}
			}
		}
	})
}

func TestClientCannotTurnPeerTLSOff(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := startPair(t, "")
		for _, m := range []*member{p.a, p.b} {
			update := &pb.MemberUpdateRequest{ID: p.b.self, PeerURLs: []string{"http://10.0.0.9:2380"}}
			_, err := pb.NewClusterClient(m.conn).MemberUpdate(t.Context(), update)
			wantErrorWith(t, "an http URL", err, "https")
			update.PeerURLs = p.b.cfg.AdvertisePeerURLs
			mustDo(t, errorOf(pb.NewClusterClient(m.conn).MemberUpdate(t.Context(), update)))
		}
	})
}

func TestV2KeyWithDotsKeepsItsRoute(t *testing.T) {
	if access, isFound := findRoute("/v2/keys/../../a"); !isFound || access != forKeys {
		t.Errorf("got the access %v and found %v, want the route of v2", access, isFound)
	}
}
