package raftfsm

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"limpet/raftfsm/entry"
)

const (
	// enqueueTimeout bounds the wait for room in raft's queue. The caller may be raft's main goroutine, which alone can
	// make room.
	enqueueTimeout = 10 * time.Millisecond

	// A batch counts as a repeated one if a batch that is rememberedBatches later has overtaken it. So a follower
	// does not send that one yet. A later release must not remember fewer.
	rememberedBatches = 1024
	// A series is the batches of a member whose numbers differ only in so many low bits. A process begins at a random
	// number, so it has series of its own.
	seriesBits = 24
	// rememberedSeries bounds a logGuard to 512 KiB. A batch could be written twice only if a copy of it was on its way
	// while members have started so many times within one term.
	rememberedSeries = 128
)

// logGuard lets an entry into a leader's log only in the term that it names, and only once. Any check before raft has
// stamped the entry is too early: the goroutine may pause, and this member may lead a later term by then. Only raft's
// main goroutine uses a logGuard. test/models/failovermodel checks its rules.
//
// The term travels through raft's queue in Log.Extensions, in 8 bytes, big-endian. It is neither stored nor sent.
type logGuard struct {
	self       uint64
	emptyEntry func() []byte

	term    uint64    // of written
	written []*series // the one that was used last comes last
}

// series remembers which of its batches are in the log.
type series struct {
	member, highBits uint64
	// Invariant: no batch was written whose low bits are n, with n >= next[n%rememberedBatches].
	next [rememberedBatches]uint32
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
	if term != l.Term || !g.remember(term, entry.HeadOf(l.Data)) {
		l.Data = g.emptyEntry()
	}
}

// remember records that a batch is written in term. It returns false if the batch may be in the log already.
func (g *logGuard) remember(term uint64, h entry.Head) bool {
	if h.Member == g.self || h.Batch == 0 {
		return true // only a call is repeated, and only if it has commands
	}
	if term != g.term {
		g.term, g.written = term, nil
	}

	number := uint32(h.Batch % (1 << seriesBits))
	next := &g.seriesOf(h).next[number%rememberedBatches]
	if number < *next {
		return false
	}
	*next = number + 1
	return true
}

// seriesOf returns the series of a batch. A new one may replace the one that was unused for the longest time.
func (g *logGuard) seriesOf(h entry.Head) *series {
	highBits := h.Batch >> seriesBits
	for i, s := range slices.Backward(g.written) {
		if s.member == h.Member && s.highBits == highBits {
			g.written = append(slices.Delete(g.written, i, i+1), s)
			return s
		}
	}

	if len(g.written) == rememberedSeries {
		g.written = slices.Delete(g.written, 0, 1)
	}
	s := &series{member: h.Member, highBits: highBits}
	g.written = append(g.written, s)
	return s
}
