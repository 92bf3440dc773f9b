package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/fileutil"
	"limpet/internal/wait"
	"limpet/raftfsm/internal/pace"
	"limpet/raftfsm/internal/transport"
	"limpet/witness/link"
)

const (
	// maxImageDelay is how long a leader may take to begin an image. It flushes its database first.
	maxImageDelay = 20 * time.Second
	// maxFirstCommitStandstill is how long a new leader may neither commit nor bring a member further. The largest call
	// takes so long on the slowest link.
	maxFirstCommitStandstill = 35 * time.Second
	// testWriteSyncs is how many writes of the log a test write may take. Its new file needs a commit of the journal.
	testWriteSyncs = 3
	// leftBehindAfter is how long a member may apply nothing of what its leader has applied.
	leftBehindAfter = 3 * time.Second
)

// IsLeftBehind reports whether the cluster goes on while this member applies nothing, whatever the cause. Clients that
// wait for events should go to another member then.
func (n *Node) IsLeftBehind() bool {
	stood, excused := n.transport.LeftBehind()
	return stood >= leftBehindAfter && (stood >= leftBehindAfter+excused || !n.elector.works())
}

// works reports whether this member stores and applies the entries that it gets.
func (e *elector) works() bool {
	n := e.node
	return n.role.started.Load() && n.DiskErr() == nil && !n.logs.WriteHangs() && n.pace.Applying() < n.cfg.hangTime()
}

// watchProgress hands leadership over if this member makes no progress and another one would. raft notices only
// missing heartbeats.
func (e *elector) watchProgress() {
	n := e.node
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-e.writeHangs:
		case <-time.After(wait.UntilTick(n.cfg.ElectionTimeout)):
		}
		term, began := n.raft.CurrentTerm(), time.Now()
		e.giveWayIfRefused(term)

		mayResign := func() bool { return n.role.leadsIn(term) && !n.role.hasResigned() && len(n.role.voters()) > 2 }
		for mayResign() && n.ctx.Err() == nil {
			stalled, _ := e.stalledFor(began, false) // the line to a witness may be metered
			if stalled == 0 {
				break
			}
			if to := e.findSuccessor(term, stalled); to != "" {
				if still, why := e.stalledFor(began, true); still >= stalled && mayResign() {
					e.giveWay(term, to, why)
				}
				break
			}
			wait.Sleep(n.ctx.Done(), min(max(stalled/16, n.cfg.hangTime()/5), n.cfg.ElectionTimeout/2))
		}
	}
}

// giveWayIfRefused hands leadership over if raft stores no entries although the disk works. Any follower will do, since
// this member can still vote, and has served no write meanwhile.
func (e *elector) giveWayIfRefused(term uint64) {
	n := e.node
	isRefused := n.proposer.unwrittenFor() > 2*n.cfg.ElectionTimeout && n.logs.CurrentWriteTime() == 0 && e.works()
	if !isRefused || !n.role.leadsIn(term) || n.role.hasResigned() {
		return
	}

	if ids := n.role.successors(term, n.snaps.Index.Load(), n.transport); len(ids) > 0 {
		e.giveWay(term, ids[0], "raft on this member accepts no entries")
	}
}

// awaitsFirstCommitFor returns for how long this member has led without serving, while no other member has stored
// anything. A new leader may have much to send first, and an image has its own time limits.
func (e *elector) awaitsFirstCommitFor() time.Duration {
	n := e.node
	stored, isWaiting := n.raft.CurrentTerm(), !n.role.leading.Load() // with the term, no earlier wait counts
	for _, p := range n.Progress() {
		stored += p.Match
		isWaiting = isWaiting && p.Transfer.Bytes == 0
	}

	goal := stored
	if isWaiting {
		goal++
	}
	e.firstCommit.Note(stored, goal)
	return e.firstCommit.At(stored)
}

// stalledFor returns for how long this leader has made no progress, and why; 0 if all is well. A cause whose start is
// unknown counts from began.
func (e *elector) stalledFor(began time.Time, askWitness bool) (_ time.Duration, why string) {
	n := e.node
	committed := n.raft.CommitIndex()
	e.commits.Note(committed, n.raft.LastIndex())
	if e.commits.At(committed) == 0 { // later entries must not put the limit off, and one call has about a megabyte
		e.commits.Excuse(pace.LineTime(min(n.logs.UnappliedBytes(), 2*maxBatchBytes)))
	}
	timeToCommit := 2*n.cfg.ElectionTimeout + e.commits.Excused()
	firstCommit := e.awaitsFirstCommitFor()
	isAsked := func(s Server) bool { return askWitness || !s.Witness }
	switch opening := n.snaps.Opening.Load(); {
	case n.logs.WriteHangs():
		return n.logs.CurrentWriteTime(), "a write to the disk of this member hangs"
	case n.pace.Applying() >= n.cfg.hangTime():
		return n.pace.Applying(), "this member applies no entries"
	case n.DiskErr() != nil:
		return max(time.Since(began), 1), "the disk of this member fails"
	case n.role.leading.Load() && e.commits.At(committed) >= timeToCommit:
		return e.commits.At(committed), "this member commits no entries"
	case firstCommit >= maxFirstCommitStandstill:
		return firstCommit, "this member was elected, but commits no entries"
	case !n.role.leading.Load() && n.commitMark.Newest().Term == n.raft.CurrentTerm():
		return max(time.Since(began), 1), "this member was elected, but has not started to serve"
	case opening != nil && time.Since(*opening) > maxImageDelay && len(n.role.otherVoters()) > 1: // a third has it
		return time.Since(*opening), "this member cannot send its database"
	case !e.quorumCanFollow(0, isAsked):
		return max(time.Since(began), 1), "too few members can receive entries from this member"
	}
	return 0, ""
}

// findSuccessor returns the board with the newest log among those that could lead without this member; "" if none.
func (e *elector) findSuccessor(term uint64, stalled time.Duration) raft.ServerID {
	n := e.node
	if stalled <= n.pace.LeastPatience() { // a member of an earlier release has none
		return ""
	}
	q := transport.Question{Kind: transport.CanLead, Stalled: stalled}
	ask := func(id raft.ServerID) bool { return n.transport.Ask(id, q) }
	for _, id := range n.role.successors(term, n.snaps.Index.Load(), n.transport) {
		if enoughAgree(n.ctx, 2*n.cfg.ElectionTimeout, 1, []raft.ServerID{id}, ask) {
			return id
		}
	}
	return ""
}

// answer implements transport.Config.Answer.
func (e *elector) answer(from raft.ServerID, q transport.Question) bool {
	n := e.node
	isTooEarly := q.Stalled > 0 && q.Stalled <= n.pace.Patience()
	switch {
	case q.Kind == transport.Candidacy:
		e.noteRival(q.Term)
		return true
	case !e.works(), isTooEarly:
		return false
	case q.Stalled > 0 && q.Stalled < pace.BusyPatience && !e.diskAnswers():
		return false
	case q.Kind == transport.CanFollow:
		return true
	}
	isAsked := func(s Server) bool { return s.ID != memberID(from) }
	return n.role.isVoter() && !n.lost.areMissing() && e.quorumCanFollow(q.Stalled, isAsked)
}

// diskAnswers reports whether a test write ends before it counts as hanging, or is no slower than usual for this disk.
// A stalled leader sends no entries, so the log does not show whether this member's disk has become busy, too.
func (e *elector) diskAnswers() bool {
	n := e.node
	if e.testsDisk.Swap(true) {
		return false
	}

	limit := max(n.cfg.hangTime(), testWriteSyncs*n.logs.NewestWriteTime())
	return enoughAgree(n.ctx, limit, 1, []string{n.cfg.Dir}, func(dir string) bool {
		defer e.testsDisk.Store(false)
		began := time.Now()
		fileutil.SyncTime(dir)
		if took := time.Since(began); took >= limit {
			n.pace.NotePause(took)
		}
		return true
	})
}

// quorumCanFollow reports whether the voters that can take entries from this member are a quorum with it.
func (e *elector) quorumCanFollow(stalled time.Duration, isAsked func(Server) bool) bool {
	n := e.node
	voters := n.role.voters()
	needed := len(voters) / 2
	voters = slices.DeleteFunc(voters, func(s Server) bool { return s.ID == n.cfg.MemberID || !isAsked(s) })
	return enoughAgree(n.ctx, n.cfg.ElectionTimeout, needed, voters, func(s Server) bool {
		if !s.Witness {
			return n.transport.Ask(serverID(s.ID), transport.Question{Kind: transport.CanFollow, Stalled: stalled})
		}
		probe := link.Request{Op: link.Ping, Data: make([]byte, witnessProbeBytes)}
		_, err := n.witness.call(n.ctx, serverID(s.ID), probe)
		return err == nil
	})
}

// enoughAgree asks all at once, and reports whether as many as needed say yes in time.
func enoughAgree[T any](ctx context.Context, within time.Duration, needed int, all []T, ask func(T) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	answers := make(chan bool, len(all))
	for _, one := range all {
		// Owner: the transport; ends with the answer, or with its timeout.
		go func() { answers <- ask(one) }()
	}
	for open := len(all); needed > 0 && open >= needed; open-- {
		select {
		case yes := <-answers:
			if yes {
				needed--
			}
		case <-ctx.Done():
			return false
		}
	}
	return needed == 0
}
