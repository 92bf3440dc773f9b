package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"limpet/raftfsm/witness"
	"limpet/raftfsm/witness/link"
)

const turnLimit = time.Minute

// wantHolder tries to take the turn through the admin socket. An empty want means that the member gets it.
func (m *member) wantHolder(want string) {
	m.t.Helper()
	got, err := adminOf(m.t, m.cfg.DataDir).TryTurn(m.t.Context(), turnLimit)
	if got != want || err != nil {
		m.t.Fatalf("%s tries to take the turn: got the holder %q and %v, want %q", m.cfg.Name, got, err, want)
	}
}

func (m *member) endTurn() {
	m.t.Helper()
	if err := adminOf(m.t, m.cfg.DataDir).EndTurn(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
}

func TestTurnsNeedNoLogin(t *testing.T) { simulate(t, testTurnsNeedNoLogin) }

func testTurnsNeedNoLogin(t *testing.T) {
	cfgs := threeFounders(t)
	members := startAll(t, cfgs...)
	a, b, c := members[0], members[1], members[2]
	enableAuth(t, a)
	revision := a.store.Rev()

	a.wantHolder("")
	a.wantHolder("")
	b.endTurn()
	b.wantHolder(a.cfg.Name)
	a.endTurn()
	b.wantHolder("")

	// The turn lasts while its member is away, and ends when it is back.
	b.stop()
	time.Sleep(10 * time.Second)
	c.wantHolder(b.cfg.Name)
	b = start(t, cfgs[1])
	time.Sleep(time.Second)
	c.wantHolder("")

	// It also ends if its member does not come back.
	c.stop()
	time.Sleep(2 * turnLimit)
	b.wantHolder("")

	if got := a.store.Rev(); got != revision {
		t.Errorf("the revision is %d, want %d as before", got, revision)
	}
}

func askWitness(w *witness.Witness, method, from, query string) *httptest.ResponseRecorder {
	req := httptest.NewRequest(method, "http://localhost/turn?"+query, nil)
	req.RemoteAddr = from + ":1"
	out := httptest.NewRecorder()
	w.Handler().ServeHTTP(out, req)
	return out
}

func wantHolderAtWitness(t *testing.T, w *witness.Witness, want string) {
	t.Helper()
	var got link.TurnResult
	out := askWitness(w, http.MethodPost, "127.0.0.1", "limit="+turnLimit.String())
	if err := json.Unmarshal(out.Body.Bytes(), &got); err != nil || got.Holder != want {
		t.Fatalf("the witness tries to take the turn: got %s, want the holder %q", out.Body, want)
	}
}

func TestWitnessTakesTurns(t *testing.T) { simulate(t, testWitnessTakesTurns) }

func testWitnessTakesTurns(t *testing.T) {
	p := startPair(t, "")
	cfg := p.witnessConfig("w", tokenA)
	w := p.startWitness(cfg)
	p.awaitVote(w)

	p.a.wantHolder("")
	wantHolderAtWitness(t, w, p.a.cfg.Name)
	p.a.endTurn()
	wantHolderAtWitness(t, w, "")
	time.Sleep(10 * time.Second)
	p.b.wantHolder("w")

	askWitness(w, http.MethodDelete, "127.0.0.1", "")
	time.Sleep(2 * time.Second)
	p.b.wantHolder("")
	p.b.endTurn()

	wantHolderAtWitness(t, w, "")
	w.Close()
	time.Sleep(10 * time.Second)
	p.a.wantHolder("w")
	w = p.startWitness(cfg)
	p.awaitVote(w)
	time.Sleep(2 * time.Second)
	p.a.wantHolder("")

	for _, c := range []struct {
		method, from, query string
		want                int
	}{
		{http.MethodPost, "192.0.2.1", "limit=1m", http.StatusForbidden},
		{http.MethodDelete, "192.0.2.1", "", http.StatusForbidden},
		{http.MethodPost, "127.0.0.1", "", http.StatusBadRequest},
		{http.MethodPost, "127.0.0.1", "limit=9h", http.StatusBadRequest},
	} {
		if got := askWitness(w, c.method, c.from, c.query).Code; got != c.want {
			t.Errorf("%+v: got the status %d", c, got)
		}
	}
}
