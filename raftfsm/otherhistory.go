package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
	"limpet/raftfsm/internal/entry"
	"limpet/raftfsm/internal/logdir"
	"limpet/raftfsm/internal/raftlog"
	"limpet/raftfsm/internal/transport"
)

const (
	// compareAfterSilence is the time without a leader after which a member compares an entry with the next one.
	compareAfterSilence = 10 * time.Second
	// maxStepsToCommand bounds the search for an entry with commands.
	maxStepsToCommand = 8
)

var errReplaced = errors.New("the leader does not have entries that this member has stored or applied: " +
	"another member has lost data without noticing, for example because it runs on an older copy of its disk")

// historyCheck notices a leader whose log contradicts what is committed here. Raft rules that out, unless another
// member has returned with an older copy of its data.
//
// Such a member also uses terms a second time, so that two different entries can have the same index and term. Only
// their bytes tell them apart. Therefore a member that was away makes the leader send one entry that it has already.
type historyCheck struct {
	node    *Node
	atStart raftlog.Position // the last entry that the database had at the start; zero if unknown

	mustCompare atomic.Bool   // the next append must have an entry that this member has
	agreedTerm  atomic.Uint64 // term of the newest leader whose call has passed; 0 while mustCompare is set
	replaced    atomic.Bool
}

// load must be called before any call is screened.
func (h *historyCheck) load(man *logdir.Manifest) {
	h.noteSilence()
	applied := h.node.cfg.Store.Applied()
	if applied <= max(man.Index, man.Image) { // entries up to an image may be other ones than were committed
		return
	}
	if term, err := h.node.logs.TermAt(applied); err == nil {
		h.atStart = raftlog.Position{Index: applied, Term: term}
	}
}

// noteSilence is called when this member may have missed a change of the leader.
func (h *historyCheck) noteSilence() {
	h.mustCompare.Store(true)
	h.agreedTerm.Store(0)
}

// agreesWith reports whether the leader of term has passed the check. Until then its index says nothing about the
// database of this member.
func (h *historyCheck) agreesWith(term uint64) bool {
	return h.agreedTerm.Load() == term && !h.replaced.Load()
}

// committed returns the newest entry that is known to be committed.
func (h *historyCheck) committed() raftlog.Position {
	man, newest := h.node.snaps.Newest(), h.atStart
	for _, p := range []raftlog.Position{{Index: man.Index, Term: man.Term}, h.node.commitMark.Newest()} {
		if p.Index > newest.Index {
			newest = p
		}
	}
	return newest
}

// screen checks a call with entries or an image. It reports whether it has answered. isOwn is set if the call does
// not come from a board that leads.
func (h *historyCheck) screen(rpc *raft.RPC, isOwn bool) bool {
	var req *raft.AppendEntriesRequest
	switch call := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		req = call
	case *raft.InstallSnapshotRequest:
		req = &raft.AppendEntriesRequest{Term: call.Term}
		req.PrevLogEntry, req.PrevLogTerm = call.LastLogIndex, call.LastLogTerm
	}
	committed := h.committed() // before the term: a leader of that term or a later one must have it
	if req != nil && req.Term >= h.node.logs.Term() && h.contradicts(req, committed) {
		h.noteReplaced()
	}
	switch {
	case h.replaced.Load():
		rpc.Respond(nil, errReplaced)
		return true
	case req == nil, isOwn, transport.IsHeartbeat(req), req.Term < h.node.logs.Term():
		return false
	}
	if h.mustCompare.Load() && req == rpc.Command {
		last, _ := h.node.logs.LastIndex() // it fails only after Close
		if req.PrevLogEntry > max(last, h.node.snaps.Index.Load()) {
			return false // raft refuses it, and the leader goes back
		}
		h.mustCompare.Store(false)
		if index := h.entryToResend(req, last); index > 0 {
			resp := &raft.AppendEntriesResponse{Term: h.node.logs.Term(), LastLog: index - 1, NoRetryBackoff: true}
			rpc.Respond(resp, nil)
			return true
		}
	}
	// The histories may still part after a call that ends before the committed entry.
	if transport.LastIndexOf(req) >= committed.Index && h.agreedTerm.Swap(req.Term) != req.Term {
		wait.Signal(h.node.reader.leaderSeen)
	}
	return false
}

// entryToResend returns the index of an entry with commands that both logs should have; 0 if there is none, or if req
// has one already.
func (h *historyCheck) entryToResend(req *raft.AppendEntriesRequest, last uint64) uint64 {
	for _, e := range req.Entries {
		if e.Index <= last && e.Type == raft.LogCommand {
			return 0
		}
	}
	var e raft.Log
	for index := req.PrevLogEntry; index > 0 && req.PrevLogEntry-index < maxStepsToCommand; index-- {
		if h.node.logs.GetLog(index, &e) != nil || e.Term != req.PrevLogTerm {
			break // if the terms differ, raft refuses the call, and the leader sends this entry anyway
		}
		if e.Type == raft.LogCommand {
			return index
		}
	}
	return 0
}

// contradicts reports whether the leader's log lacks the committed entry, or has an entry that differs from this
// member's only in its bytes.
func (h *historyCheck) contradicts(req *raft.AppendEntriesRequest, committed raftlog.Position) bool {
	// Terms never decrease along a log. Term 0 stands for no entry.
	excludes := func(index, term uint64) bool {
		isNewer := index <= committed.Index && term > committed.Term
		isOlder := index >= committed.Index && term < committed.Term
		return term != 0 && (isNewer || isOlder)
	}
	if excludes(req.PrevLogEntry, req.PrevLogTerm) {
		return true
	}
	last, _ := h.node.logs.LastIndex() // it fails only after Close
	for _, e := range req.Entries {
		if excludes(e.Index, e.Term) {
			return true
		}
		if e.Index > last || e.Type != raft.LogCommand {
			continue
		}
		var own raft.Log
		if h.node.logs.GetLog(e.Index, &own) == nil && own.Term == e.Term && !bytes.Equal(own.Data, e.Data) {
			return entry.VerifySum(e.Data) == nil // else the entry was damaged at a leader that does not check it
		}
	}
	return false
}

// noteReplaced stops the member, and makes its next start begin with no data. It does not count as damage, since
// this member's disk has done nothing wrong.
func (h *historyCheck) noteReplaced() {
	n := h.node
	if h.replaced.Swap(true) {
		return
	}
	n.log.Error("this member's data differs from the cluster's; it is set aside, and the member gets the leader's data",
		"reason", errReplaced, "applied", n.cfg.Store.Applied())
	if err := n.snaps.MarkOtherHistory(); err != nil {
		n.cfg.OnBroken(errors.Join(errReplaced, err))
		return
	}
	n.cfg.OnBroken(fmt.Errorf("%w: %w", errReplaced, ErrRepairAtStart))
}
