package raftfsm

import (
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/invariants"
	"limpet/raftfsm/internal/succession"
)

// In test builds, this file asserts that package succession answers as the rules did that it replaces.

// checkSame tries several times, since the facts may change between the two answers.
func checkSame(what string, former, present func() string) {
	if !invariants.Enabled {
		return
	}
	for range 10 {
		if former() == present() {
			return
		}
	}
	invariants.Equal(what, present(), former())
}

func (e *elector) checkRank(term uint64) {
	n := e.node
	former := func() string { return fmt.Sprint(n.role.successors(term, n.snaps.Index.Load(), n.transport)) }
	checkSame("the ranking", former, func() string {
		var ids []raft.ServerID
		for _, v := range succession.Rank(e.facts(term)) {
			ids = append(ids, v.ID)
		}
		return fmt.Sprint(ids)
	})
}

func firstOf(voters []succession.Voter) succession.Voter {
	return append(voters, succession.Voter{})[0]
}

func (e *elector) checkDisk() {
	n := e.node
	checkSame("the successor for a slow disk", func() string {
		to, theirs := n.transport.SteadiestWriter(n.role.otherVoters())
		if theirs > n.logs.NewestWriteTime()/2 {
			return ""
		}
		return string(to)
	}, func() string { return string(firstOf(succession.Better(e.facts(n.Term()), succession.SlowDisk)).ID) })
}

func checkLink(f succession.Facts, wins succession.Contest) {
	var best time.Duration
	for _, v := range f.Voters {
		ours, took := f.QuorumTime, v.QuorumTime
		isFaster := !f.FillsLink && took > 0 && ours >= 3*took && ours-took >= 20*time.Millisecond
		if isFaster && wins[v.ID]+1 >= 3 && (best == 0 || took < best) {
			best = took
		}
	}
	winner := firstOf(maps.Clone(wins).Note(succession.Better(f, succession.SlowLink)))
	checkSame("the quorum time of the successor", best.String, winner.QuorumTime.String)
}

func (e *elector) checkStall(began time.Time) {
	checkSame("the stall", func() string {
		_, why := e.formerStall(began)
		return why
	}, func() string { return succession.StallOf(e.progress(began)).Why })
}

func (e *elector) formerStall(began time.Time) (_ time.Duration, why string) {
	n := e.node
	if n.proposer.unwrittenFor() > 2*n.cfg.ElectionTimeout && n.logs.CurrentWriteTime() == 0 && e.works() {
		return 1, "raft on this member accepts no entries"
	}
	if len(n.role.voters()) <= 2 {
		return 0, ""
	}

	committed := n.raft.CommitIndex()
	timeToCommit := 2*n.cfg.ElectionTimeout + e.commits.Excused()
	firstCommit := e.awaitsFirstCommitFor()
	switch opening := n.snaps.Opening.Load(); {
	case n.logs.WriteHangs():
		return n.logs.CurrentWriteTime(), "a write to the disk of this member hangs"
	case n.pace.Applying() >= n.cfg.hangTime():
		return n.pace.Applying(), "this member applies no entries"
	case n.DiskErr() != nil:
		return max(time.Since(began), 1), "the disk of this member fails"
	case n.role.leading.Load() && e.commits.At(committed) >= timeToCommit:
		return e.commits.At(committed), "this member commits no entries"
	case firstCommit >= 35*time.Second:
		return firstCommit, "this member was elected, but commits no entries"
	case !n.role.leading.Load() && n.commitMark.Newest().Term == n.raft.CurrentTerm():
		return max(time.Since(began), 1), "this member was elected, but has not started to serve"
	case opening != nil && time.Since(*opening) > 20*time.Second && len(n.role.otherVoters()) > 1: // a third has it
		return time.Since(*opening), "this member cannot send its database"
	}
	return 0, ""
}
