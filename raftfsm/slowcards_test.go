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
