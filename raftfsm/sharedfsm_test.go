package raftfsm

import (
	"context"
	"strings"
	"testing"
	"time"

	"limpet/internal/sim"
)

func TestSoleVoterAppliesSmallEntriesDirectly(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		m := newCluster(t, network, 1, nil).leader()
		first := m.put("k", "v")
		for i, size := range []int{1, maxDirectBytes, 1, 1} {
			time.Sleep(time.Second)
			rev := m.put("k", strings.Repeat("v", size))
			isDirect := m.fetcher.fsm.direct.Load() == m.store.Applied()
			if rev != first+int64(i)+1 || isDirect != (size < maxDirectBytes) {
				t.Errorf("put %d of %d bytes: revision %d after %d, direct: %t", i, size, rev, first, isDirect)
			}
		}
	})
}

func TestLeaderOfTwoAppliesNothingAlone(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 2, nil)
		leader, follower := c.leaderAndFollower()
		rev := leader.put("k", "v")
		time.Sleep(time.Second)
		c.isolate(follower.id)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := leader.tryPut(ctx, "k", "w"); err == nil || leader.store.Rev() != rev {
			t.Errorf("a put without a quorum: %v, revision %d; want an error and %d", err, leader.store.Rev(), rev)
		}
	})
}
