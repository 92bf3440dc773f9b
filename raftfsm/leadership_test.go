package raftfsm

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/testbed/sim"
	"limpet/raftfsm/internal/transport"
	"limpet/testtime"
)

// TestHandOver checks that leadership can be handed to a given member.
func TestHandOver(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		f := c.follower()
		if err := f.HandOver(t.Context(), 0); !errors.Is(err, ErrNotLeader) {
			t.Errorf("HandOver at a follower: %v, want ErrNotLeader", err)
		}
		c.handOverTo(f)
		f.put("k", "v")
	})
}

// TestHandOverToUnreachableMember checks that handing leadership to an unreachable member fails each time, and
// that the leader still accepts writes.
func TestHandOverToUnreachableMember(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		f := c.follower()
		c.isolate(f.id)
		leader := c.leader()
		testtime.Until(t, "the leader to lose contact with it", func() bool {
			return slices.ContainsFunc(leader.Progress(), func(p Progress) bool { return p.ID == f.id && p.AnsweringSince.IsZero() })
		})
		leader.put("k", "1")
		time.Sleep(time.Second) // raft waits for the member during this time
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), 2*shortTimeout)
			if err := leader.HandOver(ctx, f.id); err == nil {
				t.Error("an unreachable member leads")
			}
			cancel()
		}
		leader.put("k", "2")
		// If no member is named, the reachable one becomes the leader.
		if err := leader.HandOver(t.Context(), 0); err != nil || c.leader() == leader {
			t.Fatalf("a hand-over to any member: got %v, leading %v; want another leader", err, leader.Leading())
		}
		c.leader().put("k", "3")
	})
}

// TestFirstEntryDuringAHandOver checks that a new leader commits the first entry of its term after
// a failed hand-over, although raft refuses entries during the hand-over.
func TestFirstEntryDuringAHandOver(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		f := c.follower()
		c.isolate(f.id)
		leader := c.leader()
		leader.put("k", "1")
		_ = leader.raft.LeadershipTransferToServer(serverID(f.id), raft.ServerAddress(serverID(f.id)))
		synctest.Wait()
		if err := leader.raft.Barrier(0).Error(); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Fatalf("an entry during the hand-over: got %v, want a refusal", err)
		}
		if err := leader.applyFirstEntry(leader.Term()); err != nil {
			t.Errorf("the first entry of the term was not committed: %v", err)
		}
	})
}

// TestSameLeaderAgain checks that a leader counts as new when it is elected again after a time without one,
// as in etcd.
func TestSameLeaderAgain(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		seen := make(chan uint64, 3)
		m := start(t, sim.TempDir(t), func(c *Config) { c.OnNewLeader = func(id uint64) { seen <- id } })
		self := <-seen
		changes := make(chan raft.Observation, 4)
		for _, id := range []raft.ServerID{serverID(self), serverID(self), "", serverID(self)} {
			changes <- raft.Observation{Data: raft.LeaderObservation{LeaderID: id}}
		}
		ended := make(chan struct{})
		// Owner: this test; ends when the member stops.
		go func() {
			defer close(ended)
			m.followLeaderChanges(changes)
		}()
		for range 2 {
			select {
			case <-seen:
			case <-time.After(10 * time.Second):
				t.Fatal("a leader was not counted")
			}
		}
		m.stop()
		<-ended
		if len(seen) > 0 {
			t.Error("a leader was counted twice")
		}
	})
}

// TestNoHandOverToAMemberThatRefusesEntries checks that raft is not asked. It would refuse all writes for an election
// timeout, and after a second attempt until its next call to that member.
func TestNoHandOverToAMemberThatRefusesEntries(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		leader, follower := newCluster(t, network, 3, nil).leaderAndFollower()
		follower.host.FailDisk(syscall.EIO)
		leader.put("k", "refused by one")
		time.Sleep(shortTimeout)
		if err := leader.HandOver(t.Context(), follower.id); !errors.Is(err, transport.ErrNoAnswer) {
			t.Errorf("got %v, want ErrNoAnswer", err)
		}
	})
}

// TestLeaderStaysWithALongTimeout checks an idle cluster whose heartbeats are more than half a second apart.
func TestLeaderStaysWithALongTimeout(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, func(cfg *Config) {
			cfg.ElectionTimeout, cfg.HeartbeatTimeout = 5*time.Second, 5*time.Second
		})
		leader := c.leader()
		term := leader.Term()
		time.Sleep(time.Minute)
		if !leader.Leading() || leader.Term() != term {
			t.Errorf("the leader of term %d is in term %d, leading: %v", term, leader.Term(), leader.Leading())
		}
	})
}

// TestTargetOfAHandOverLosesPower checks that the leader soon takes writes again.
func TestTargetOfAHandOverLosesPower(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		leader, target := c.leaderAndFollower()
		time.Sleep(10 * time.Millisecond)
		c.isolate(target.id)
		if err := leader.HandOver(t.Context(), target.id); err == nil {
			t.Error("the hand-over has succeeded")
		}
		leader.wantWriteSoon("new")
	})
}
