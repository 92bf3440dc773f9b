package raftfsm

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/testbed/sim"
	"limpet/raftfsm/internal/logdir"
	"limpet/testtime"
)

// also adds settings for the next starts of a member.
func (p *peerMember) also(more func(*Config)) {
	set := p.set
	p.set = func(c *Config) {
		set(c)
		more(c)
	}
}

// cutPower stops a member, and leaves its files as they were before. It returns its folder.
func (p *peerMember) cutPower() string {
	dir, files := p.dir, copyDir(p.c.t, p.dir)
	p.halt()
	replaceDir(p.c.t, dir, files)
	return dir
}

func replaceDir(t *testing.T, dir, by string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(by))); err != nil {
		t.Fatal(err)
	}
}

// loseFrom cuts the power of a member, and zeros its log from text on. Its next start may drop entries.
func (p *peerMember) loseFrom(text string) {
	spoilLog(p.c.t, p.cutPower(), text, zeroRest)
	p.also(allowLoss)
}

func (p *peerMember) awaitValue(key, want string) {
	p.c.t.Helper()
	testtime.Until(p.c.t, key+"="+want, func() bool { return p.value(key) == want })
}

func (c *cluster) wantNoLeader() {
	c.t.Helper()
	time.Sleep(10 * shortTimeout)
	for _, p := range c.connected() {
		if p.role.newestLeader.Load() != nil {
			c.t.Fatalf("member %d has seen a leader", p.id)
		}
	}
}

// TestNoVoteAfterALoss checks that a member which has lost an acknowledged entry elects no member that never had it,
// also after another start.
func TestNoVoteAfterALoss(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		leader, _ := c.leaderAndFollower()
		damaged, behind := c.others(leader)[0], c.others(leader)[1]
		behind.halt()
		leader.put("k", "acknowledged")
		damaged.awaitValue("k", "acknowledged")
		h, set := withHistory(damaged.dir)
		damaged.also(set)
		damaged.loseFrom("acknowledged")
		leader.halt()
		behind.start()
		for range 2 {
			damaged.start()
			c.wantNoLeader()
			if damaged.WaitingFor() == "" {
				t.Error("the member does not say what it waits for")
			}
			damaged.halt()
		}
		damaged.start()
		leader.start()
		behind.awaitValue("k", "acknowledged")
		wantRepaired(t, h, damaged.dir)
		leader.halt()
		c.leader().put("k", "with the vote of the healed member")
	})
}

// TestLossEndsWithoutAnElection checks that a member is healed in the term in which it has lost the end of its log.
func TestLossEndsWithoutAnElection(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newCluster(t, network, 3, nil)
		leader, damaged := c.leaderAndFollower()
		term := leader.Term()
		damaged.loseFrom("old")
		damaged.start()
		testtime.Until(t, "the end of the restriction", func() bool { return !damaged.lost.areMissing() })
		if damaged.Term() != term || damaged.raft.LastIndex() != leader.raft.LastIndex() {
			t.Errorf("got %+v, want the whole log of term %d", damaged.Status(), term)
		}
		c.handOverTo(damaged)
		if man := must(logdir.ReadManifestOrNone(damaged.cfg.Dir)); man.Version == 0 {
			t.Errorf("an older program cannot start with the manifest %+v", man)
		}
	})
}

// TestTwoBoardsHeal checks boards that need the vote of the damaged one. The first one has founded the cluster alone,
// so its log may fall back to a configuration in which it could elect itself.
func TestTwoBoardsHeal(t *testing.T) {
	for name, lostFrom := range map[string]string{"the newest entry": "newest", "the configuration": "alone"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Run(t, func(t *testing.T, network *sim.Network) {
				c := newCluster(t, network, 1, nil)
				first := c.leader()
				first.put("k", "alone")
				second := c.add(2, nil, nil)
				if err := first.AddServer(2, true); err != nil {
					t.Fatal(err)
				}
				first.put("k", "newest")
				first.loseFrom(lostFrom)
				second.halt()
				first.start()
				c.wantNoLeader()
				second.start()
				first.awaitValue("k", "newest")
				c.leader().put("k", "healed")
			})
		})
	}
}

// TestWitnessHasWhatABoardHasLost checks an entry that only the damaged board and the witness had.
func TestWitnessHasWhatABoardHasLost(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		c := newWitnessCluster(t, network, 2)
		damaged, behind := c.leader(), c.follower()
		behind.halt()
		damaged.put("k", "acknowledged")
		damaged.loseFrom("acknowledged")
		damaged.start()
		behind.start()
		damaged.awaitValue("k", "acknowledged")
		testtime.Until(t, "the end of the restriction", func() bool { return !damaged.lost.areMissing() })
	})
}

// TestDamageWhileRunning checks that a member neither applies a damaged entry nor panics on it.
func TestDamageWhileRunning(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		dir, broken := sim.TempDir(t), make(chan error, 8)
		_, here := raft.NewInmemTransport("abc")
		set := func(c *Config) {
			c.Bootstrap, c.Transport = []uint64{2, 3, 0xabc}, here
			c.OnBroken, c.MemoryBytes = func(err error) { broken <- err }, 100
		}
		m := must(tryStart(t, dir, set))
		entries := puts(t, 2, 2, 40, "value") // more than the log keeps in memory
		req := &raft.AppendEntriesRequest{RPCHeader: headerOf("2"), Term: 2, PrevLogEntry: 1, PrevLogTerm: 1}
		req.Entries = append(puts(t, 2, 2, 2, "damaged"), entries[1:]...)
		m.transport.AppendToSelf(req)
		spoilLog(t, dir, "damaged", garble)
		m.transport.AppendToSelf(&raft.AppendEntriesRequest{
			RPCHeader: headerOf("2"), Term: 2, PrevLogEntry: 40, PrevLogTerm: 2, LeaderCommitIndex: 40,
		})
		if err := <-broken; !errors.Is(err, ErrRepairAtStart) || m.value("3") != "" {
			t.Errorf("got %v and %q, want a new start, and nothing applied", err, m.value("3"))
		}
		m.stop()
	})
}

// TestOldCardReturns lets a member return with an older copy of its data, and elect a leader with one that was off. The
// third member has applied entries that these two never had.
func TestOldCardReturns(t *testing.T) {
	for name, c := range map[string]oldCardCase{
		"in a new term":                  {writes: 1},
		"after a power cut":              {writes: 1, powerCut: true},
		"in a used term, without writes": {usedTerm: true},
		"in a used term, fewer writes":   {usedTerm: true, writes: 1},
		"in a used term, more writes":    {usedTerm: true, writes: 9},
		"after a used term":              {usedTerm: true, writes: 9, nextTerm: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Run(t, func(t *testing.T, network *sim.Network) { testOldCardReturns(t, network, c) })
		})
	}
}

type oldCardCase struct {
	usedTerm bool // the two elect their leader in a term that has had one
	writes   int
	powerCut bool // the member with the writes has them only in its log
	nextTerm bool // then another one, which has no reason to send entries of that term
}

func testOldCardReturns(t *testing.T, network *sim.Network, story oldCardCase) {
	c := newCluster(t, network, 3, nil)
	kept, _ := c.leaderAndFollower()
	returns, off := c.others(kept)[0], c.others(kept)[1]
	dir, image := returns.dir, copyDir(t, returns.dir)
	off.halt()
	if story.usedTerm {
		c.handOverTo(returns)
	}
	for range 3 {
		c.leader().put("k", "alice")
	}
	kept.awaitValue("k", "alice")
	if story.powerCut {
		kept.cutPower()
	} else {
		kept.halt()
	}
	returns.halt()
	replaceDir(t, dir, image)
	returns.start()
	off.start()
	want := "old"
	for range story.writes {
		want = "bob"
		c.leader().put("k", want)
	}
	follower := c.follower() // this waits for a leader
	if story.nextTerm {
		c.handOverTo(follower)
	}

	broken := make(chan error, 8)
	kept.also(func(cfg *Config) { cfg.OnBroken = func(err error) { broken <- err } })
	kept.start()
	select {
	case err := <-broken:
		if !errors.Is(err, ErrRepairAtStart) {
			t.Fatalf("got %v, want a new start", err)
		}
	case <-kept.Ready():
		t.Fatalf("the member serves %q", kept.value("k"))
	}
	kept.halt()
	kept.start()
	kept.awaitReady()
	if got := kept.value("k"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	testtime.Until(t, "the end of the restriction", func() bool { return !kept.lost.areMissing() })
	if _, err := os.Stat(kept.dir + "/limpet.db" + OtherHistorySuffix); err != nil {
		t.Errorf("the old database is not kept: %v", err)
	}
}

func allowLoss(c *Config) {
	c.BeforeLoss = func(error, func(term, index uint64) bool) error { return nil }
}

// TestShortAppendProvesNoHistory sends entries that both histories share, as a leader may do in its first call.
func TestShortAppendProvesNoHistory(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		_, here := raft.NewInmemTransport("abc")
		set := func(c *Config) { c.Bootstrap, c.Transport = []uint64{2, 3, 0xabc}, here }
		m := must(tryStart(t, sim.TempDir(t), set))
		defer m.stop()
		entries := puts(t, 2, 2, 5, "value")
		call := func(term uint64, n int) *raft.AppendEntriesRequest {
			return &raft.AppendEntriesRequest{
				RPCHeader: headerOf("2"), Term: term, PrevLogEntry: 1, PrevLogTerm: 1,
				Entries: entries[:n], LeaderCommitIndex: entries[n-1].Index,
			}
		}
		m.transport.AppendToSelf(call(2, len(entries)))
		testtime.Until(t, "the commit", func() bool { return m.history.committed().Index == 5 })
		for n := 1; n <= len(entries); n++ {
			m.history.screen(&raft.RPC{Command: call(3, n)}, false)
			if got, want := m.history.agreesWith(3), n == len(entries); got != want {
				t.Errorf("after %d of %d committed entries: agrees = %t", n, len(entries), got)
			}
		}
	})
}
