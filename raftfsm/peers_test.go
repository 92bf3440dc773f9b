package raftfsm

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/internal/sim"
	"limpet/raftfsm/internal/entry"
	"limpet/testtime"
)

// TestAcceptRefuses checks that an entry is accepted only if it is complete, and only in the term
// in which it was sent.
func TestAcceptRefuses(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		l := c.leader()
		good := encode(t, entry.Head{Member: 9, Batch: 1, Time: 1}, &pb.PutRequest{
			Key: []byte("a"), Value: []byte("1"),
		})
		if err := l.Accept(t.Context(), l.Term()-1, good); !errors.Is(err, ErrNotLeader) {
			t.Errorf("an entry for an earlier term: %v, want ErrNotLeader", err)
		}
		if err := c.follower().Accept(t.Context(), l.Term(), good); !errors.Is(err, ErrNotLeader) {
			t.Errorf("an entry for a follower: %v, want ErrNotLeader", err)
		}
		for name, data := range map[string][]byte{"empty": nil, "cut": good[:len(good)-1],
			"newer": append([]byte{99}, good[1:]...)} {
			if err := l.Accept(t.Context(), l.Term(), data); err == nil {
				t.Errorf("%s entry: accepted", name)
			}
		}
		if err := l.Accept(t.Context(), l.Term(), good); err != nil || l.value("a") != "1" {
			t.Errorf("a good entry: %v, a = %q", err, l.value("a"))
		}
	})
}

// TestEntriesOfOthersLeaveRoom checks that entries of other members cannot fill raft's queue. While
// the leader writes its log, more of them arrive than fit into it. Then raft's main goroutine adds
// an entry of the leader, and only that goroutine could make room.
func TestEntriesOfOthersLeaveRoom(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		g := newGate()
		m := start(t, sim.TempDir(t), func(c *Config) { c.Observe.Sync = func(time.Duration, int) { g.pass() } })
		ctx, cancel := context.WithTimeout(t.Context(), testtime.Limit())
		defer cancel()
		var wg sync.WaitGroup
		put := func(key string) {
			// Owner: this test; ends with its proposal.
			wg.Go(func() {
				if _, err := m.tryPut(ctx, key, ""); err != nil {
					t.Errorf("put %s: %v", key, err)
				}
			})
		}
		g.closed.Store(true)
		put("first")
		<-g.entered
		put("second") // raft's main goroutine adds it when it has written the first one
		testtime.Until(t, "the second proposal waits", func() bool { return m.Status().Pending == 2 })
		term := m.raft.CurrentTerm()
		for i := range 3 * maxAppendEntries {
			data := encode(t, entry.Head{Member: 0xdef, Batch: uint64(i + 1)})
			// Owner: this test; ends with the answer.
			wg.Go(func() {
				if err := m.Accept(ctx, term, data); err != nil {
					t.Errorf("an entry of another member: %v", err)
				}
			})
		}
		testtime.Until(t, "as many as there may be are with raft", func() bool { return len(m.acceptedEntries) == cap(m.acceptedEntries) })
		close(g.open)
		wg.Wait()
	})
}
