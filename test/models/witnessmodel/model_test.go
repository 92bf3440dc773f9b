// Package witnessmodel checks whether the rules of the witness are safe, by visiting all states of a small
// cluster. It tests the design in raftfsm/witness/DESIGN.md and shares no code with the implementation.
// rules_test.go has the rules, and invariants_test.go checks in each state:
//
//  1. A term has at most one leader.
//  2. A committed entry never changes, and each later leader has it.
//  3. A board has all committed entries on its disk, unless a disk has lost some.
//  4. The base of the witness, and the commit index of each member, cover only committed entries.
//  5. Any quorum of survivors can elect a board and commit a new entry. The exception: if the witness has
//     overflowed and the surviving boards lack its base, they elect no leader. After a loss, all must run.
//
// The model leaves out membership changes, snapshots and log trimming of boards, reads, batches, a second
// loss and time. It also leaves out pre-votes, which only prevent elections.
//
// To print the counterexamples for broken rules, and to search with other bounds:
//
//	go test ./test/models/witnessmodel -v -run Broken
//	go test ./test/models/witnessmodel -v -run Hold -bounds boards=2,terms=4,entries=2,early
package witnessmodel

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"

	"limpet/test/testbed/testtime"
)

var boundsFlag = flag.String("bounds", "",
	"search only with these bounds: boards=N,terms=N,entries=N[,early][,delay][,elected][,loss]")

func TestInvariantsHold(t *testing.T) {
	all := []string{
		testtime.Size("boards=2,terms=3,entries=1,early", "boards=2,terms=3,entries=2,early"),
		testtime.Size("boards=2,terms=2,entries=1,delay,elected", "boards=2,terms=2,entries=2,delay,elected"),
		"boards=2,terms=2,entries=2,early",
		testtime.Size("boards=2,terms=2,entries=1,early,loss", "boards=2,terms=2,entries=2,early,loss"),
		testtime.Size("boards=2,terms=1,entries=2,early,loss", "boards=2,terms=3,entries=1,early,loss"),
		"boards=4,terms=1,entries=2,early,elected",
		"boards=4,terms=2,entries=1,elected",
	}
	if *boundsFlag != "" {
		all = []string{*boundsFlag}
	}
	for _, bounds := range all {
		t.Run(bounds, func(t *testing.T) {
			t.Parallel()
			states, err := explore(parseBounds(t, bounds))
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d states", states)
		})
	}
}

// fault is a rule that is broken on purpose. Zero means none.
type fault uint8

const (
	votesWithoutLog fault = iota + 1
	obeysOldLeader
	forgetsVote
	forgetsBase
	forgetsOverflow
	trimsUncommitted
	commitsUnchecked
	refusesWhenFull
	dropsLogAtBase
	takesOlderBase
	clearsOverflowEarly
	neverLeads
	commitsAsLeader
	baseAtCommit
	baseWithoutAsking
	baseUncommitted
	baseOnTwoBoards
	answersUncommitted
	commitsOldTerm
	votesAfterLoss
	campaignsAfterLoss
	witnessVotesAfterLoss
	barrierIsCommitIndex
)

// damage removes what a faulty witness loses in a restart.
func (f fault) damage(w *member) {
	switch {
	case f == forgetsVote:
		w.voted = false
	case f == forgetsOverflow:
		w.overflowed = false
	case f == forgetsBase && w.base == w.log.last:
		*w = member{term: w.term, voted: w.voted}
	}
}

// TestBrokenRulesAreFound shows that each rule is needed, and that the search notices if it is broken.
func TestBrokenRulesAreFound(t *testing.T) {
	const (
		small      = "boards=2,terms=2,entries=2"
		threeTerms = "boards=2,terms=3,entries=1"
		withLoss   = "boards=2,terms=2,entries=2,elected,loss"
		fourBoards = "boards=4,terms=2,entries=1,elected"
	)
	for _, c := range []struct {
		name   string
		fault  fault
		bounds string
		want   error
	}{
		{"W votes without comparing logs", votesWithoutLog, small, errLeaderLacks},
		{"W accepts entries of a deposed leader", obeysOldLeader, small, errLeaderLacks},
		{"W forgets its vote", forgetsVote, small, errTwoLeaders},
		{"W forgets its base", forgetsBase, small, errLeaderLacks},
		{"W forgets that it overflowed", forgetsOverflow, small, errStuck},
		{"W trims uncommitted entries", trimsUncommitted, small, errBase},
		{"W applies the commit index to entries that it has not compared", commitsUnchecked, fourBoards, errFalseCommit},
		{"W refuses entries when it is full of uncommitted ones", refusesWhenFull, small, errStuck},
		{"W drops its log at each new base", dropsLogAtBase, small, errLeaderLacks},
		{"W accepts an older base", takesOlderBase, small, errLeaderLacks},
		{"W clears overflowed at an older base", clearsOverflowEarly, small, errStuck},
		{"W never leads", neverLeads, small, errStuck},
		{"W commits what it copies", commitsAsLeader, small, errFalseCommit},
		{"the base is an entry that only W and the leader have", baseAtCommit, small, errStuck},
		{"the leader takes a missing answer for a mismatch", baseWithoutAsking, small, errStuck},
		{"the base is beyond the commit index", baseUncommitted, small, errBase},
		{"the base is on only two of four boards", baseOnTwoBoards, fourBoards, errStuck},
		{"raft is told that W has an uncommitted entry", answersUncommitted, small, errLeaderLacks},
		{"the leader counts copies of an entry of an earlier term", commitsOldTerm, threeTerms, errLeaderLacks},
		{"a board votes by what is left of its log", votesAfterLoss, withLoss, errLeaderLacks},
		{"a member that has lost entries becomes a candidate", campaignsAfterLoss, withLoss, errLeaderLacks},
		{"W votes by what is left of its log", witnessVotesAfterLoss, withLoss, errLeaderLacks},
		{"the leader's commit index ends a restriction", barrierIsCommitIndex, withLoss, errLeaderLacks},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := parseBounds(t, c.bounds)
			m.fault = c.fault
			states, err := explore(m)
			if !errors.Is(err, c.want) {
				t.Fatalf("after %d states: got %v, want %q", states, err, c.want)
			}
			t.Log(err)
		})
	}
}

func parseBounds(t *testing.T, text string) (m model) {
	t.Helper()
	const maxTerms = 5 // wonTerms has bits up to term 7, and the progress check adds two terms
	_, err := fmt.Sscanf(text, "boards=%d,terms=%d,entries=%d", &m.boards, &m.terms, &m.entries)
	if err != nil || m.boards != 2 && m.boards != 4 || m.terms < 1 || m.terms > maxTerms || m.entries >= maxEntries {
		t.Fatalf("got bounds %q, want 2 or 4 boards, 1 to %d terms and at most %d entries", text, maxTerms, maxEntries-1)
	}
	options := map[string]*bool{"early": &m.early, "delay": &m.delay, "elected": &m.elected, "loss": &m.loss}
	for _, name := range strings.Split(text, ",")[3:] {
		if options[name] == nil {
			t.Fatalf("got option %q, want early, delay, elected or loss", name)
		}
		*options[name] = true
	}
	return m
}
