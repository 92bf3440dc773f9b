package crosssite

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The headers that clients add by themselves, as recorded over http. Headers are separated by |.
const (
	chromium = "User-Agent: Mozilla/5.0 (X11; Linux x86_64)|Accept-Language: en-US,en;q=0.9|Connection: keep-alive"
	// disguised is Firefox, after a page has replaced all headers that it may.
	disguised = "User-Agent: node|Accept-Language: *|Connection: keep-alive"
	node      = disguised + "|Sec-Fetch-Mode: cors"
	deno      = "User-Agent: Deno/2.9.6|Accept-Language: *"
	requests  = "User-Agent: python-requests/2.28.1|Connection: keep-alive"
	websocket = "Upgrade: websocket|Connection: Upgrade"
)

const served, otherSite, otherHost = http.StatusOK, http.StatusForbidden, http.StatusMisdirectedRequest

// wantStatus sends a request, written as "METHOD URL", through g.
func wantStatus(t *testing.T, g Guard, request, headers string, want int) {
	t.Helper()
	method, url, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, url, nil)
	for header := range strings.SplitSeq(headers, "|") {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	g.Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
	if w.Code != want {
		t.Errorf("%+v, %s with %s: got %d, want %d", g, request, headers, w.Code, want)
	}
}

func TestProgramsMayUseAnyName(t *testing.T) {
	for _, headers := range []string{
		"User-Agent: curl/7.88.1",
		"User-Agent: Go-http-client/1.1|Referer: http://redirecting.example/",
		"User-Agent: kube-probe/1.35|Connection: close",
		"User-Agent: Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4.0",
		"User-Agent: Mozilla/5.0 (compatible; Monitor/1.0)",
		node, deno, requests, websocket,
		websocket + "|Accept-Language: *|Sec-Fetch-Mode: websocket",
		websocket + "|Origin: http://etcd.example:2379",
		websocket + "|Origin: http://etcd.example",
		websocket + "|Origin: etcd.example:2379",
		websocket + "|Origin: http://localhost/",
	} {
		wantStatus(t, Guard{}, "GET http://etcd.example:2379/x", headers, served)
	}
}

func TestBrowsers(t *testing.T) {
	g := Guard{Hosts: []string{"Board.example:2379"}, Entries: []string{"/ui/"}}
	for _, c := range []struct {
		request, headers string
		want             int
	}{
		{"GET http://localhost:2379/x", chromium + "|Sec-Fetch-Site: none", served},
		{"GET http://[::1]:2379/x", chromium + "|Sec-Fetch-Site: same-origin", served},
		{"GET http://board.example.:2379/x", chromium, served},
		{"GET https://any.example/x", chromium + "|Sec-Fetch-Site: none", served},
		{"POST http://10.0.0.1:2379/x", chromium + "|Origin: http://10.0.0.1:2379", served},

		{"POST http://localhost:2379/x", "Origin: http://other.example", otherSite},
		{"GET http://localhost:2379/x", "Sec-Fetch-Site: cross-site", otherSite},
		{"GET https://localhost:2379/x", chromium + "|Sec-Fetch-Site: same-site", otherSite},
		{"POST http://10.0.0.1:2379/x", chromium + "|Origin: http://10.0.0.1:8080", otherSite},
		{"POST http://10.0.0.1:2379/x", disguised + "|Origin: null", otherSite},
		{"GET http://10.0.0.1:2379/x", chromium + "|Referer: http://other.example/", otherSite},
		{"GET http://localhost:2379/x", websocket + "|Origin: http://other.example", otherSite},
		{"GET http://localhost:2379/x", chromium + "|" + websocket + "|Origin: http://localhost", otherSite},

		{"GET http://rebound.example:2379/x", chromium, otherHost},
		{"GET http://rebound.example:2379/x", disguised, otherHost},
		{"GET http://rebound.example:2379/x", "User-Agent: |Accept-Language: |Connection: keep-alive", otherHost},
		{"POST http://rebound.example:2379/x", "Origin: http://rebound.example:2379", otherHost},
		{"GET http://rebound.example:2379/x", chromium + "|" + websocket + "|Origin: http://rebound.example:2379", otherHost},
		{"GET http://rebound.example:2379/ui/", chromium, otherHost},

		{"GET http://localhost:2379/ui/", "Sec-Fetch-Site: cross-site|Sec-Fetch-Dest: document", served},
		{"GET http://10.0.0.1:2379/ui/", chromium + "|Referer: http://other.example/", served},
		{"GET http://localhost:2379/ui/", "Sec-Fetch-Site: cross-site|Sec-Fetch-Dest: iframe", otherSite},
		{"POST http://localhost:2379/ui/", "Sec-Fetch-Site: cross-site|Sec-Fetch-Dest: document", otherSite},
		{"GET http://10.0.0.1:2379/ui/", chromium + "|Origin: http://other.example", otherSite},
	} {
		wantStatus(t, g, c.request, c.headers, c.want)
	}
}

func TestExceptions(t *testing.T) {
	const byName, byAddress = "POST http://etcd.example:2379/x", "POST http://10.0.0.1:2379/x"
	const fromApp, fromOther = chromium + "|Origin: https://app.example", chromium + "|Origin: http://other.example"
	listed := Guard{Origins: []string{"https://app.example:443"}}
	wantStatus(t, listed, byName, fromApp, served)
	wantStatus(t, listed, byAddress, fromOther, otherSite)
	wantStatus(t, listed, byName, chromium, otherHost)
	wantStatus(t, listed, byName, "Origin: http://other.example", served) // no browser
	wantStatus(t, Guard{Origins: []string{Any}}, byName, fromOther, served)
	wantStatus(t, Guard{Origins: []string{Any}}, byName, chromium, served)
	wantStatus(t, Guard{Hosts: []string{Any}}, byName, chromium, served)
	wantStatus(t, Guard{Hosts: []string{Any}}, byName, fromOther, otherSite)
}
