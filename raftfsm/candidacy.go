package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// maxElectionTimeout bounds the doubling of the election timeout. It is enough for members of earlier releases, which
// need 16 syncs for an election.
const maxElectionTimeout = 16 * SlowSync

// beforeTerm runs on raft's main goroutine before a new term is written.
//
// A candidate doubles its election timeout, until there is a leader. The timer runs while votes are synced, so with a
// fixed one, slow disks would never complete an election.
func (e *elector) beforeTerm(uint64) {
	n := e.node
	if n.role.started.Load() && n.raft.State() == raft.Candidate {
		e.setTimeout(min(2*n.raft.ReloadableConfig().ElectionTimeout, maxElectionTimeout))
	}
}

// setTimeout sets how long raft waits for votes, and for a hand-over. The time after which it misses a leader stays.
func (e *elector) setTimeout(d time.Duration) {
	n := e.node
	timeouts := n.raft.ReloadableConfig()
	timeouts.ElectionTimeout = max(d, n.cfg.ElectionTimeout)
	_ = n.raft.ReloadConfig(timeouts) // raft refuses it while noElectionTimeout is in force, which must stay
}
