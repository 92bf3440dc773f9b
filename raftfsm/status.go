package raftfsm

import (
	"strconv"
	"time"
)

// Status is the state of raft on this member.
type Status struct {
	MemberID  uint64
	Leader    uint64 // 0 if none is known
	Term      uint64
	Committed uint64
	Applied   uint64
	Durable   uint64
	LastIndex uint64
	Pending   int           // proposals without a result
	LogBytes  int64         // bytes written to the log since the newest trim
	Sync      time.Duration // 99th percentile of the durations of the newest writes of the log
	State     string
}

// Status returns the current state.
func (n *Node) Status() Status {
	return Status{
		MemberID: n.cfg.MemberID, Leader: n.Leader(), Term: n.raft.CurrentTerm(),
		Committed: n.Committed(), Applied: n.cfg.Store.Applied(), Durable: n.cfg.Store.Durable(),
		LastIndex: max(n.raft.LastIndex(), n.cfg.Store.Applied()), Pending: n.proposer.pendingCount(),
		LogBytes: n.logs.BytesSinceTrim(), Sync: n.logs.SlowWriteTime(),
		State: n.raft.State().String(),
	}
}

// LastTerm returns the term of the last entry in the log, or of the snapshot if that is newer.
func (n *Node) LastTerm() uint64 {
	stats := n.raft.Stats()
	log, _ := strconv.ParseUint(stats["last_log_term"], 10, 64)
	snap, _ := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return max(log, snap)
}

// Committed returns the highest index that this member knows to be committed.
func (n *Node) Committed() uint64 { return max(n.raft.CommitIndex(), n.cfg.Store.Applied()) }

// Term returns the current raft term.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Leader returns the ID of the leader, 0 if none is known. A witness that leads for a moment serves
// nobody, so it counts as none.
func (n *Node) Leader() uint64 {
	at, leader := n.raft.LeaderWithID()
	if isWitnessAddress(at) {
		return 0
	}
	return memberID(leader)
}
