package raftfsm

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/testbed/sim"
	"limpet/raftfsm/internal/entry"
)

// beforeApply has pause called before the proposer gives raft an entry.
func (m *member) beforeApply(pause func(data []byte)) {
	m.proposer.mu.Lock()
	defer m.proposer.mu.Unlock()
	m.proposer.apply = func(data []byte, term uint64) raft.ApplyFuture {
		pause(data)
		return m.applyInTerm(data, term)
	}
}

// A goroutine of the leader pauses between its check of the term and raft's queue. Meanwhile the leader loses its
// quorum, and is elected again.
func TestEntryStaysInItsTerm(t *testing.T) {
	for _, at := range []string{"follower", "leader"} {
		t.Run(at, func(t *testing.T) {
			t.Parallel()
			sim.Run(t, func(t *testing.T, network *sim.Network) {
				c := newCluster(t, network, 3, nil)
				leader, writer := c.leaderAndFollower()
				if at == "leader" {
					writer = leader
				}
				for _, p := range c.others(leader) {
					p.elector.restsUntil.Store(new(time.Now().Add(time.Hour)))
					p.elector.startedTerm.Store(leader.Term() + 1)
				}
				var hasPaused atomic.Bool
				resume := make(chan struct{})
				leader.beforeApply(func([]byte) {
					if !hasPaused.Swap(true) {
						<-resume
					}
				})

				before := writer.store.Rev()
				result := make(chan error, 1)
				go func() {
					_, err := writer.tryPut(t.Context(), "k", "once")
					result <- err
				}()
				time.Sleep(10 * time.Millisecond)
				c.isolate(leader.id)
				time.Sleep(3 * shortTimeout / 2)
				c.isolate()
				if c.leader() != leader {
					t.Fatal("another member leads")
				}

				time.Sleep(time.Second)
				close(resume)
				err := <-result
				time.Sleep(time.Second)
				if made := writer.store.Rev() - before; err != nil || made != 1 {
					t.Errorf("the put has returned %v, and was made %d times", err, made)
				}
			})
		})
	}
}

// Two clients pause between taking their group and raft's queue, while raft writes an earlier group in parts. Then
// raft's main goroutine finds its own queue full.
func TestFullQueueDoesNotBlockRaft(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		const paused, other = 2, 0xdef
		c := newCluster(t, network, 3, withDefaultTimeouts)
		leader, follower := c.leaderAndFollower()
		term := leader.Term()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		settle := func() { time.Sleep(5 * time.Millisecond) }
		var number uint64
		accept := func(n int) {
			for range n {
				number++
				data := encode(t, entry.Head{Member: other, Batch: number})
				go func() { _ = leader.Accept(ctx, term, data) }() // it may be refused
			}
			settle()
		}
		results := make(chan error, paused+1)
		put := func(key string) {
			go func() {
				_, err := leader.tryPut(ctx, key, "v")
				results <- err
			}()
			settle()
		}

		nextPart, clients := make(chan struct{}), make(chan struct{})
		leader.beforeApply(func(data []byte) {
			if head, _, _ := entry.DecodeHead(data); head.Member == other {
				<-nextPart
			} else if bytes.Contains(data, []byte("pauses")) {
				<-clients
			}
		})

		leader.proposer.isPaused.Store(true)
		accept(paused + 1)
		leader.proposer.isPaused.Store(false)
		go leader.proposer.send()
		for range paused {
			nextPart <- struct{}{}
			settle()
			put("pauses")
		}

		leader.host.StallDisk(100 * time.Millisecond)
		close(nextPart)
		settle()
		close(clients)
		accept(maxAcceptedEntries + 1)
		put("last")

		for range cap(results) {
			if err := <-results; err != nil {
				t.Errorf("a put at the leader: %v", err)
			}
		}
		follower.put("k", "v")
		if err := leader.CheckRaftLoop(ctx); err != nil || leader.Term() != term {
			t.Errorf("got %v in term %d, want no error in term %d", err, leader.Term(), term)
		}
	})
}
