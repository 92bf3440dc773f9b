package raftfsm

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"
)

// LeaderContact is the answer of a member that is asked about its contact with the leader.
type LeaderContact struct {
	Lost      bool   // it has not heard from that leader for a while
	LastTerm  uint64 // term of the last entry in its log
	LastIndex uint64 // index of the last entry in its log
}

// LeaderContact returns whether this member has lost contact with leader, which leads in term. A member in an
// earlier term has been away, and has never had that contact.
func (n *Node) LeaderContact(leader, term uint64) LeaderContact {
	h := LeaderContact{LastTerm: n.LastTerm(), LastIndex: n.raft.LastIndex()}
	// raft ends the current write before it takes part in an election.
	writing := n.logs.WritingUpTo()
	if next := (LeaderContact{LastTerm: writing.Term, LastIndex: writing.Index}); next.moreUpToDate(h) {
		h = next
	}

	if n.raft.State() == raft.Leader || n.raft.CurrentTerm() > term {
		return h
	}
	following := n.Leader()
	h.Lost = (following == 0 || following == leader) && time.Since(n.raft.LastContact()) > n.cfg.HeartbeatTimeout*3/4
	return h
}

// moreUpToDate reports whether the log of h is newer than that of o, by the rule for votes (Raft
// paper, 5.4.1).
func (h LeaderContact) moreUpToDate(o LeaderContact) bool {
	return cmp.Or(cmp.Compare(h.LastTerm, o.LastTerm), cmp.Compare(h.LastIndex, o.LastIndex)) > 0
}
