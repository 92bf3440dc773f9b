package raftfsm

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"limpet/internal/testbed/sim"
)

// setSyncTime gives the member's log a slow card, also after a restart.
func (p *peerMember) setSyncTime(d time.Duration) {
	p.syncTime = d
	p.host.Mount(filepath.Join(p.c.dir, fmt.Sprint(p.id), "raft"))
	p.host.SetSyncTime(d)
}

// TestElectionThatOutlastsTheTimeout has votes that always arrive after the configured election timeout.
func TestElectionThatOutlastsTheTimeout(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		old, follower := c.leaderAndFollower()
		for _, p := range c.others(old) {
			p.setSyncTime(shortTimeout)
		}

		old.halt()
		time.Sleep(2 * time.Minute)
		follower.put("k", "new")

		if got := c.leader().raft.ReloadableConfig().ElectionTimeout; got != shortTimeout {
			t.Errorf("with a leader, the election timeout is %v, want %v again", got, shortTimeout)
		}
	})
}

// TestFailoverAfterABusyStart has a member whose raft finds the leader before the start goes on. The witness must not
// take it for one that has seen no leader, since it would delay its vote.
func TestFailoverAfterABusyStart(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		leader, follower := newWitnessCluster(t, network, 2).leaderAndFollower()
		dir := follower.cfg.Dir
		follower.halt()
		host := network.Host(ipOf(follower.id))
		host.Mount(dir)
		host.Inject(sim.Fault{At: func(p sim.Point) bool { return p.Operation == "observe raft" }, Delay: time.Second})
		follower.start()
		follower.put("k", "it serves")
		time.Sleep(time.Minute)

		leader.halt()
		time.Sleep(4 * shortTimeout)
		follower.put("k", "it leads")
	})
}
