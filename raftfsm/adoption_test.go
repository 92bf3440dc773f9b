package raftfsm

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/internal/sim"
	"limpet/testtime"
	"limpet/txn"
)

// TestFarBehind checks a member that needs entries which the log no longer has. It adopts the
// leader's database and continues with the log, also after a restart and as leader.
func TestFarBehind(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, func(cfg *Config) { cfg.MaxLogBytes, cfg.SnapshotEntries = 1<<20, 10 })
		lag := c.follower()
		lag.put("k", "before")
		granted, err := lag.Propose(t.Context(), &pb.LeaseGrantRequest{ID: 5, TTL: 100})
		if err != nil {
			t.Fatal(granted, err)
		}
		c.isolate(lag.id)
		leader := c.leader()
		big := string(make([]byte, 64<<10))
		for i := range 200 {
			leader.put(fmt.Sprint("big", i%10), big)
		}
		if _, err := leader.Propose(t.Context(), &txn.Found{Cluster: 77, Members: []*txn.Member{{ID: 1, Name: "one"}}}); err != nil {
			t.Fatal(err)
		}
		testtime.Until(t, "the log to be trimmed", func() bool {
			first, err := leader.logs.FirstIndex()
			return err == nil && first > lag.Status().LastIndex+1
		})
		c.isolate()
		testtime.Until(t, "the database to be adopted", func() bool { return lag.jumps.Load() == 1 })
		if err := lag.ReadIndex(t.Context()); err != nil {
			t.Fatal(err)
		}
		if lag.hash() != c.leader().hash() || lag.Membership().Cluster != 77 {
			t.Errorf("after adoption: hash %+v, cluster %d; want %+v, 77", lag.hash(), lag.Membership().Cluster, c.leader().hash())
		}
		lag.put("k", "after")
		for range 2 {
			lag.halt()
			c.leader().put("k", "while it was away")
			lag.start()
			lag.awaitReady()
			if got := lag.value("k"); got != "while it was away" {
				t.Errorf("after a restart: k = %q", got)
			}
		}
		c.handOverTo(lag)
		lag.put("k", "led")
		for _, p := range c.members {
			testtime.Until(t, "everybody to have the same", func() bool { return p.store.Rev() == lag.store.Rev() && p.hash() == lag.hash() })
		}
	})
}
