package server

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"limpet/internal/events"
	"limpet/internal/finding"
	"limpet/server/datadir"
)

// eventTexts returns the events of one kind in the member's report.
func (m *member) eventTexts(kind events.Kind) (texts []string) {
	for _, e := range m.peering.local.Report(m.t.Context()).Events {
		if e.Kind == kind {
			texts = append(texts, e.Text)
		}
	}
	return texts
}

func (m *member) wantEvents(kind events.Kind, want ...string) {
	m.t.Helper()
	if got := m.eventTexts(kind); !slices.Equal(got, want) {
		m.t.Errorf("%s has the events %q, want %q", m.cfg.Name, got, want)
	}
}

// TestEventsOfAPair checks that each board names the witness and the other board, also without a quorum.
func TestEventsOfAPair(t *testing.T) { simulate(t, testEventsOfAPair) }

func testEventsOfAPair(t *testing.T) {
	p := startPair(t, "")
	time.Sleep(3 * time.Second)
	cfg := p.witnessConfig("router", tokenA)
	w := p.startWitness(cfg)
	p.awaitVote(w)
	time.Sleep(3 * time.Second)
	leader, follower := p.a, p.b
	if p.b.services.node.Leading() {
		leader, follower = p.b, p.a
	}
	w.Close()
	time.Sleep(10 * time.Second)
	for _, m := range []*member{leader, follower} {
		m.wantEvents(events.Membership, "router was added")
		m.wantEvents(events.Contact, "router does not answer")
		found := m.local.Report(t.Context()).Findings
		i := slices.IndexFunc(found, finding.MemberAway.Matches)
		if i < 0 || !strings.Contains(found[i].Text, "no call from it") || found[i].Command == "" {
			t.Errorf("got %v, want why the witness is away, and how to replace it", found)
		}
	}

	leader.stop()
	time.Sleep(20 * time.Second)
	follower.wantEvents(events.Contact, "router does not answer", leader.cfg.Name+" does not answer")
	if got := follower.eventTexts(events.Leader); !strings.HasPrefix(got[len(got)-1], "lost the leader ") {
		t.Errorf("got %q without a quorum, want the loss of the leader last", got)
	}

	p.startWitness(cfg)
	leader = start(t, leader.cfg.Config)
	time.Sleep(20 * time.Second)
	got := follower.eventTexts(events.Contact)
	if !slices.Contains(got, "router answers again") || !slices.Contains(got, leader.cfg.Name+" answers again") {
		t.Errorf("got %q, want both back", got)
	}
	leader.wantEvents(events.Contact, "router does not answer") // from before its restart
	leader.wantEvents(events.Membership, "router was added")
}

func TestEventsOfStarts(t *testing.T) { simulate(t, testEventsOfStarts) }

func testEventsOfStarts(t *testing.T) {
	cfg := newConfig(t)
	cfg.Version = "v1"
	file := filepath.Join(cfg.DataDir, datadir.EventsFile)
	m := start(t, cfg)
	time.Sleep(time.Minute)
	if err := os.Rename(file, file+".tmp"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Minute)
	m.stop()
	if _, err := os.Stat(file); err == nil {
		t.Error("the events were written although nothing had happened")
	}
	if err := os.Rename(file+".tmp", file); err != nil {
		t.Fatal(err)
	}

	socket := filepath.Join(cfg.DataDir, datadir.AdminSocket) // as a killed process leaves it
	if err := os.WriteFile(socket, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	m = start(t, cfg)
	m.wantEvents(events.Start, "started limpet v1", "started limpet v1 after a crash or a power cut")
	m.stop()

	if err := os.Remove(socket); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, make([]byte, 300), 0o600); err != nil {
		t.Fatal(err)
	}
	m = start(t, cfg)
	m.wantEvents(events.Start, "started limpet v1")
	if found := m.damage.Summary(); found.Found != 1 || len(found.Unrepaired) > 0 {
		t.Errorf("got %+v for a zeroed file, want one damage that is repaired", found)
	}
}
