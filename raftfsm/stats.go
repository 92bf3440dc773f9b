package raftfsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"limpet/raftfsm/internal/transport"
)

// SelfStats has the numbers that etcd's v2 API returns under /v2/stats/self. They begin when the
// Node is opened. As in etcd, heartbeats are not counted.
type SelfStats struct {
	Leader                       uint64    // the last leader that this member has seen; 0 if none
	LeaderSince                  time.Time // when this member first saw it
	SentAppends, ReceivedAppends uint64
}

// SelfStats returns the current numbers.
func (n *Node) SelfStats() SelfStats {
	var f SelfStats
	f.SentAppends, f.ReceivedAppends = n.transport.Appends()
	if r := n.newestLeader.Load(); r != nil {
		f.Leader, f.LeaderSince = r.id, r.since
	}
	return f
}

// seenLeader is a leader and when this member first saw it.
type seenLeader struct {
	id    uint64
	since time.Time
}

// Progress is what a leader knows of another member.
type Progress = transport.Progress

// AppendStats counts the calls with entries to a member, and has their durations.
type AppendStats = transport.AppendStats

// Progress returns the state of the other members, sorted by ID. It returns nil if this member does
// not lead.
func (n *Node) Progress() []Progress {
	if n.raft.State() != raft.Leader {
		return nil
	}
	var out []Progress
	self := serverID(n.cfg.MemberID)
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.ID != self {
			out = append(out, n.transport.Peer(s.ID).Progress(memberID(s.ID)))
		}
	}
	slices.SortFunc(out, func(a, b Progress) int { return cmp.Compare(a.ID, b.ID) })
	return out
}
