package raftfsm

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"limpet/testtime"
)

// TestLeaderWithoutContactIsReplaced checks that the other members replace a leader once a quorum
// has lost contact with it.
func TestLeaderWithoutContactIsReplaced(t *testing.T) {
	t.Parallel()
	logs := new(logBuffer)
	c := newCluster(t, 3, func(cfg *Config) {
		// raft's own timers run for up to twice this time.
		cfg.ElectionTimeout, cfg.HeartbeatTimeout = 2*time.Second, 2*time.Second
		cfg.Logger = slog.New(slog.NewTextHandler(logs, nil))
	})
	// raft's own timer may be faster by chance, and more often on a busy machine.
	testtime.Until(t, "the others to agree that they have lost contact", func() bool {
		old := c.leader()
		old.put("k", "v")
		c.isolate(old.id)
		c.leader().put("k", "w")
		c.isolate()
		return logs.contains("a quorum has lost contact with the leader")
	})
}

// TestNoElectionIfOneMemberLosesContact checks that a member does not start an election if the
// others still have contact with the leader.
func TestNoElectionIfOneMemberLosesContact(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	leader, isolated := c.leader(), c.follower()
	leader.put("k", "v")
	term := leader.Term()
	leader.transport.Disconnect(raft.ServerAddress(serverID(isolated.id)))
	testtime.Until(t, "the loss of contact", func() bool { return time.Since(isolated.raft.LastContact()) > 2*shortTimeout })
	if h := isolated.LeaderContact(leader.id, term); !h.Lost {
		t.Errorf("the isolated member returns %+v, want lost contact", h)
	}
	for range 3 {
		isolated.elector.campaignIfLeaderLost(leader.id, term)
	}
	leader.put("k", "w")
	if got := leader.Term(); got != term || !leader.Leading() {
		t.Errorf("term %d, leading %v; want term %d as before", got, leader.Leading(), term)
	}
	if h := leader.LeaderContact(leader.id, term); h.Lost {
		t.Errorf("the leader returns %+v, want contact with itself", h)
	}
}

// TestSoleVoterLeadsAtOnce checks that a sole voter leads without waiting for an election timeout,
// at the first start and at later ones. The timeout is longer than the test.
func TestSoleVoterLeadsAtOnce(t *testing.T) {
	dir := t.TempDir()
	for i := range 3 {
		m := start(t, dir, func(c *Config) { c.ElectionTimeout, c.HeartbeatTimeout = time.Hour, time.Hour })
		if !m.Leading() || m.Leader() != 0xabc || !m.ReadsLocally() {
			t.Fatalf("start %d: leading %v, leader %x, reads locally %v; want it to lead", i, m.Leading(), m.Leader(), m.ReadsLocally())
		}
		m.put("k", "v")
		m.stop()
	}
}
