package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
	"limpet/raftfsm/entry"
	"limpet/raftfsm/logdir"
	"limpet/raftfsm/raftlog"
	"limpet/raftfsm/transport"
)

// compareAfterAbsence is the time without a leader after which another one may have been elected in the same term.
const compareAfterAbsence = 10 * time.Second

var errOutdatedCall = errors.New("raftfsm: this member knows of more commits than the leader's call")

var errReplaced = errors.New("the leader does not have entries that this member has stored or applied: " +
	"another member has lost data without noticing, for example because it runs on an older copy of its disk")

// historyCheck notices a leader whose log contradicts what is committed here. Raft rules that out, unless another
// member has returned with an older copy of its data.
//
// Such a member also uses terms a second time, so that two different entries can have the same index and term. Only
// their bytes tell them apart. Therefore each leader must send one command that this member has already. DESIGN.md has
// the argument, and test/models/historymodel checks it.
type historyCheck struct {
	node    *Node
	atStart raftlog.Position // the last entry that the database had at the start; zero if unknown

	// Invariant: up to Index, an entry of the log equals that of the leader of Term if it has the same term.
	compared atomic.Pointer[raftlog.Position]
	replaced atomic.Bool
}

// load must be called before any call is screened.
func (h *historyCheck) load(man *logdir.Manifest) {
	h.forgetComparison()
	applied := h.node.cfg.Store.Applied()
	if applied <= max(man.Index, man.Image) { // entries up to an image may be other ones than were committed
		return
	}
	if term, err := h.node.logs.TermAt(applied); err == nil {
		h.atStart = raftlog.Position{Index: applied, Term: term}
	}
}

// forgetComparison is called when this member may have missed a change of the leader.
func (h *historyCheck) forgetComparison() { h.compared.Store(new(raftlog.Position)) }

// agreesWith reports whether the leader of term has passed the check. Until then its index says nothing about the
// database of this member. The histories may still part after a call that ends before the committed entry.
func (h *historyCheck) agreesWith(term uint64) bool {
	committed := h.committed() // first, since both grow
	compared := h.compared.Load()
	return compared.Term == term && compared.Index >= committed.Index && !h.replaced.Load()
}

// trusts reports whether a leader has this member's history, as this member or the source of its fetcher has checked.
func (h *historyCheck) trusts(l knownLeader) bool {
	return l.Leader == h.node.cfg.MemberID || h.agreesWith(l.Term) || l == *h.node.role.told.Load()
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

// askReadIndex returns the confirmed index of the leader, if that is another member with the same history.
func (h *historyCheck) askReadIndex(ctx context.Context) (uint64, error) {
	n := h.node
	to := n.role.route()
	if to.leader == 0 {
		return 0, ErrNoLeader
	}

	// A member that goes on beside its raft is part of no quorum.
	var term uint64
	if n.role.isFollower(to.term) && !n.logs.WriteHangs() {
		term = to.term
	}

	committed := h.committed() // before the call, so Raft guarantees an index that is not below it
	index, err := n.askIndex(ctx, to.leader, term)
	switch {
	case err != nil:
		return 0, err
	case index < committed.Index: // the leader's log may end before this member's begins, also in a compared term
		h.noteReplaced(to.term)
	case h.trusts(knownLeader{to.leader, to.term}):
		return index, nil
	}
	return 0, ErrNoLeader
}

// screen checks a call with entries or an image. It reports whether it has answered. isOwn is set if the call does
// not come from a board that leads.
func (h *historyCheck) screen(rpc *raft.RPC, isOwn bool) bool {
	if h.replaced.Load() {
		rpc.Respond(nil, errReplaced)
		return true
	}

	req, _ := rpc.Command.(*raft.AppendEntriesRequest)
	image, isImage := rpc.Command.(*raft.InstallSnapshotRequest)
	if isImage {
		req = &raft.AppendEntriesRequest{Term: image.Term, LeaderCommitIndex: image.LastLogIndex}
		req.PrevLogEntry, req.PrevLogTerm = image.LastLogIndex, image.LastLogTerm
	}
	committed := h.committed() // before the term: a leader of that term or a later one must have it
	if req == nil || transport.IsHeartbeat(req) || req.Term < h.node.logs.Term() {
		return false
	}

	contradicts, sharesCommand := h.compare(req, committed)
	inSnapshot := min(transport.LastIndexOf(req), h.node.snaps.Index.Load(), committed.Index)
	switch {
	case contradicts:
		h.noteReplaced(req.Term)
		rpc.Respond(nil, errReplaced)
		return true
	case isOwn:
		return false
	case req.Term == committed.Term && req.LeaderCommitIndex < inSnapshot:
		// The leader would commit entries by this answer that are not stored here. The call may only be an old one.
		rpc.Respond(nil, errOutdatedCall)
		return true
	}

	// A leader that offers an image has no earlier entry to send.
	resend := h.advance(req, sharesCommand || isImage)
	if resend > 0 {
		resp := &raft.AppendEntriesResponse{Term: h.node.logs.Term(), LastLog: resend - 1, NoRetryBackoff: true}
		rpc.Respond(resp, nil)
	}
	return resend > 0
}

// advance notes that the logs are compared up to the end of req, or else returns the entry that the leader must send
// first. coversEarlier is set if the entries before req need no comparison.
func (h *historyCheck) advance(req *raft.AppendEntriesRequest, coversEarlier bool) (resend uint64) {
	before := h.compared.Load()
	var upTo uint64
	if before.Term == req.Term {
		upTo = before.Index
	}
	if !coversEarlier {
		if resend = h.entryToResend(upTo, req.PrevLogEntry); resend > 0 {
			return resend
		}
	}

	agreed := h.agreesWith(req.Term)
	h.compared.CompareAndSwap(before, &raftlog.Position{Index: max(upTo, transport.LastIndexOf(req)), Term: req.Term})
	if !agreed && h.agreesWith(req.Term) {
		wait.Signal(h.node.reader.leaderSeen)
	}
	return 0
}

// entryToResend returns the index of the log's newest command in (after, upTo], or else of its first entry there; 0 if
// it has none. Entry 1 has founded the cluster, so all histories share it.
func (h *historyCheck) entryToResend(after, upTo uint64) (index uint64) {
	last, _ := h.node.logs.LastIndex() // it fails only after Close
	var e raft.Log
	for i := min(upTo, last); i > max(after, 1) && h.node.logs.GetLog(i, &e) == nil; i-- {
		index = i
		if e.Type == raft.LogCommand {
			break
		}
	}
	return index
}

// compare reports whether the leader's log lacks a committed entry, or has an entry that differs from this member's
// in spite of the same term. If not, it reports whether req has a command that this member has, too.
func (h *historyCheck) compare(
	req *raft.AppendEntriesRequest, committed raftlog.Position,
) (contradicts, sharesCommand bool) {
	// Terms never decrease along a log. Term 0 stands for no entry.
	excludes := func(index, term uint64) bool {
		isNewer := index <= committed.Index && term > committed.Term
		isOlder := index >= committed.Index && term < committed.Term
		return term != 0 && (isNewer || isOlder)
	}
	if excludes(req.PrevLogEntry, req.PrevLogTerm) {
		return true, false
	}

	last, _ := h.node.logs.LastIndex() // it fails only after Close
	var own raft.Log
	for _, e := range req.Entries {
		switch {
		case excludes(e.Index, e.Term):
			return true, false
		case e.Index > last, h.node.logs.GetLog(e.Index, &own) != nil:
		case own.Term != e.Term && e.Index > committed.Index: // raft replaces it
		case own.Term != e.Term, own.Type != e.Type:
			return true, false
		case e.Type != raft.LogCommand: // each founder encodes the first configuration itself
		case bytes.Equal(own.Data, e.Data), entry.VerifySum(e.Data) != nil: // an older leader may send damaged bytes
			sharesCommand = true
		default:
			return true, false
		}
	}
	return false, sharesCommand
}

// noteReplaced stops the member, and makes its next start begin with no data. It does not count as damage, since
// this member's disk has done nothing wrong. The stored term will restrict the member's vote. So noteReplaced does
// nothing until a heartbeat has brought the term of the leader.
func (h *historyCheck) noteReplaced(leaderTerm uint64) {
	n := h.node
	if n.logs.Term() < leaderTerm || h.replaced.Swap(true) {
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
