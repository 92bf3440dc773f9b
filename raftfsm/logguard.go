package raftfsm

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// enqueueTimeout bounds the wait for room in raft's queue. The caller may be raft's main goroutine, which alone can
// make room.
const enqueueTimeout = 10 * time.Millisecond

// logGuard lets an entry into a leader's log only in the term that it names. Any check before raft has stamped the
// entry is too early: the goroutine may pause, and this member may lead a later term by then. Only raft's main
// goroutine uses a logGuard.
//
// The term travels through raft's queue in Log.Extensions, in 8 bytes, big-endian. It is neither stored nor sent.
type logGuard struct {
	emptyEntry func() []byte
}

// applyInTerm gives raft an entry that may get into the log only in term.
func (n *Node) applyInTerm(data []byte, term uint64) raft.ApplyFuture {
	return n.raft.ApplyLog(raft.Log{Data: data, Extensions: binary.BigEndian.AppendUint64(nil, term)}, enqueueTimeout)
}

// beforeStoring runs on raft's main goroutine before each write of the log.
func (n *Node) beforeStoring(logs []*raft.Log) {
	for _, l := range logs {
		n.guard.check(l)
	}
	n.transport.SendWhileStoring(logs)
}

// check replaces an entry of applyInTerm by an empty one if it must not get into the log. It has its index already, so
// it cannot be left out.
func (g *logGuard) check(l *raft.Log) {
	if len(l.Extensions) < 8 {
		return // it is raft's own, or this member follows
	}

	term := binary.BigEndian.Uint64(l.Extensions)
	l.Extensions = nil
	if term != l.Term {
		l.Data = g.emptyEntry()
	}
}
