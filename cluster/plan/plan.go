package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Defaults of a View.
const (
	DefaultStabilization = 10 * time.Second
	DefaultMaxLag        = 1000
	// DefaultReplaceAfter is longer than a reboot with a file system check.
	DefaultReplaceAfter = 10 * time.Minute
	DefaultMaxVoters    = 7
)

// replacedAfter is how long a member must be absent before one that has joined in its place takes that. A new leader
// has heard from no member yet.
const replacedAfter = time.Second

// View is the cluster as its leader sees it.
type View struct {
	Self      uint64 // ID of the leader
	Now       time.Time
	LastIndex uint64   // of the leader's log
	Members   []Member // those of the replicated membership and those of raft's configuration, each once

	// Stabilization is how long a member must be present before it is promoted, and absent before it counts
	// as away. Zero means the default, a negative value no time at all.
	Stabilization time.Duration
	// MaxLag is by how many log entries a member may be behind and still count as caught up. Zero means the
	// default. It is a number and not a share of the log: a tenth of a long log can take hours.
	MaxLag uint64
	// ReplaceAfter is how long a voter must be absent before another member may replace it. Zero means the
	// default, a negative value never.
	ReplaceAfter time.Duration
	// MaxVoters limits how many voters there are by promotion. Zero means the default.
	MaxVoters int
}

// Member is a member in a View.
type Member struct {
	ID   uint64
	Name string

	// In the replicated membership:
	InState  bool // it is there
	Learner  bool
	Auto     bool   // it joined by itself, and is promoted when it is ready
	Replaces uint64 // the member that it is to replace; 0: none
	Started  bool   // it has reported itself at least once
	Witness  bool   // it has no data, so it replaces nobody

	// In raft's configuration:
	InRaft bool // it is there
	Voter  bool

	Present      bool      // it has answered the leader in the last few seconds
	Match        uint64    // the last log entry that it has for certain; 0: unknown
	PresentSince time.Time // zero if it is absent
	AbsentSince  time.Time // zero if it is present, or if that is unknown
}

// StepKind says what a Step does.
type StepKind uint8

const (
	// None means that there is nothing to do. Why may have a reason.
	None StepKind = iota
	// AddNonvoter adds a member to raft's configuration, without a vote.
	AddNonvoter
	// AddVoter gives a member of raft's configuration a vote.
	AddVoter
	// RemoveRaft removes a member from raft's configuration.
	RemoveRaft
	// Promote makes a learner of the replicated membership a voter, and sets the member that it replaces.
	Promote
	// RemoveMember removes a member from the replicated membership.
	RemoveMember
	// Release means that a member no longer has to replace another one, which is back.
	Release
)

func (k StepKind) String() string {
	names := [...]string{"none", "add nonvoter", "add voter", "remove from raft", "promote", "remove member", "release"}
	if int(k) < len(names) {
		return names[k]
	}
	return fmt.Sprintf("step %d", uint8(k))
}

// Step is one change of membership.
type Step struct {
	Kind     StepKind
	ID       uint64
	Replaces uint64 // with Promote: the member that ID replaces; 0: none
	Why      string // for the log
}

// Next returns the next step. Call it again when the step is done or has failed. The result depends only on
// the View, and not on the order of its members. Next checks these rules in this order, and each rule for the
// members in the order of their IDs:
//
//	R0  Without a quorum of present voters, do nothing: no change could be
//	    committed. Ignore a voter of raft that is a learner in the membership;
//	    there should be none.
//	R1  Remove from raft who was removed from the membership, if it has no vote
//	    or is absent.
//	R2  Give a voter of the membership its vote in raft when it has started, is
//	    present and has caught up.
//	R3  Add a member that is present to raft, without a vote. So a member that an
//	    operator has added and that never started does not count for the quorum.
//	R4  Promote a learner that joined by itself when it has caught up and has been
//	    present for Stabilization, if there are fewer than MaxVoters voters, not
//	    counting those that are being replaced. Operators promote the learners
//	    that they have added. A learner that has joined in the place of an absent
//	    member does not wait for Stabilization. A witness is promoted without R5 and MaxVoters.
//	R5  If the learner was to replace a member that is absent, or if a voter has been
//	    absent for ReplaceAfter, the promotion says that it replaces that one.
//	    If the number of voters is odd and one of them is absent, but not for so
//	    long, keep as many learners as voters are absent. Their votes would not let
//	    more members fail, and no learner would be left to replace the voter.
//	R6  Remove from raft who was removed from the membership and still has a vote,
//	    the leader last. For the leader, this step means a hand-over.
//	R7  When a member that replaces another one is promoted, remove the other one
//	    from the membership if it is still absent (then R1 applies). This comes
//	    before R2: with both votes, the loss of the new member could end the
//	    quorum. If the other one is back, it stays, and Release the one that was to
//	    replace it. A learner is replaced as soon as the other one has caught up.
//	    Remove no other member: boards get switched off.
//
// Invariant: if the present voters are a quorum of raft's configuration before a Step, they are one after it.
func Next(v View) Step {
	p := newPlanner(v)
	if step, ok := p.halt(); ok {
		return step
	}
	for _, rule := range []func() (Step, bool){
		p.removeIdle, p.removeReplaced, p.addVoter, p.addNonvoter, p.promote, p.removeVoting, p.release, p.removeSelf,
	} {
		if step, ok := rule(); ok {
			return step
		}
	}
	return p.explain()
}

// planner is a View with its defaults, and values that several rules need.
type planner struct {
	View
	sorted        []*Member // those of View, by ID
	byID          map[uint64]*Member
	voters        int // in raft's configuration
	presentVoters int
}

func newPlanner(v View) *planner {
	v.Stabilization = cmp.Or(v.Stabilization, DefaultStabilization)
	v.MaxLag = cmp.Or(v.MaxLag, DefaultMaxLag)
	v.ReplaceAfter = cmp.Or(v.ReplaceAfter, DefaultReplaceAfter)
	v.MaxVoters = cmp.Or(v.MaxVoters, DefaultMaxVoters)
	v.Members = slices.Clone(v.Members)
	slices.SortFunc(v.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	p := &planner{View: v, byID: make(map[uint64]*Member, len(v.Members))}
	for i := range p.Members {
		m := &p.Members[i]
		if m.ID == p.Self {
			m.Present, m.Match = true, p.LastIndex
		}
		p.byID[m.ID] = m
		p.sorted = append(p.sorted, m)
		if m.hasVote() {
			p.voters++
			if m.Present {
				p.presentVoters++
			}
		}
	}
	return p
}

// hasVote reports whether the member has a vote in raft.
func (m *Member) hasVote() bool { return m.InRaft && m.Voter }

// isVoter reports whether the member is a voter of the membership. It may not have its vote in raft yet.
func (m *Member) isVoter() bool { return m.InState && !m.Learner }

// isInconsistent reports whether a learner of the membership has a vote in raft.
func (m *Member) isInconsistent() bool { return m.InState && m.Learner && m.hasVote() }

func (p *planner) hasCaughtUp(m *Member) bool {
	return m.Present && (m.Match > 0 || p.LastIndex == 0) && m.Match+p.MaxLag >= p.LastIndex
}

// isReady reports whether the state of a learner allows its promotion.
func (p *planner) isReady(m *Member) bool {
	isInPlace := p.hasCaughtUp(m) && p.predecessor(m) != nil
	return m.InState && m.Learner && m.Auto && m.InRaft && !m.Voter && (isInPlace || p.isStable(m))
}

// predecessor returns the member that m is to replace, if that is absent; else nil. Operators replace one member after
// the other, so m does not wait for Stabilization.
func (p *planner) predecessor(m *Member) *Member {
	old := p.byID[m.Replaces]
	isMember := old != nil && old != m && old.InState && old.Started
	if !isMember || !p.absentFor(old, min(replacedAfter, p.Stabilization)) {
		return nil
	}
	return old
}

// isStable reports whether the member has caught up, and has been present for Stabilization.
func (p *planner) isStable(m *Member) bool {
	return p.hasCaughtUp(m) && !m.PresentSince.IsZero() && p.Now.Sub(m.PresentSince) >= p.Stabilization
}

// isAway reports whether the member has been absent for Stabilization, so that it is not only restarting.
func (p *planner) isAway(m *Member) bool { return p.absentFor(m, p.Stabilization) }

func (p *planner) absentFor(m *Member, d time.Duration) bool {
	return m.ID != p.Self && !m.Present && !m.AbsentSince.IsZero() && p.Now.Sub(m.AbsentSince) >= d
}

// isLost reports whether the member is a voter that has been absent for ReplaceAfter. A member that never
// started is not lost.
func (p *planner) isLost(m *Member) bool {
	return p.ReplaceAfter > 0 && m.isVoter() && m.Started && p.absentFor(m, p.ReplaceAfter)
}

// successor returns the member that replaces m, if that is not away itself; nil if there is none. A learner
// that an operator has added replaces nobody.
func (p *planner) successor(m *Member) *Member {
	for _, h := range p.sorted {
		if h.InState && (h.Auto || !h.Learner) && h.Replaces == m.ID && h.ID != m.ID && !p.isAway(h) {
			return h
		}
	}
	return nil
}

// isQuorum reports whether so many present voters are a quorum of all voters.
func isQuorum(voters, present int) bool { return voters > 0 && present >= voters/2+1 }

// hasQuorumWithout reports whether the present voters are still a quorum when m is removed from raft.
func (p *planner) hasQuorumWithout(m *Member) bool {
	voters, present := p.voters, p.presentVoters
	if m.hasVote() {
		voters--
		if m.Present {
			present--
		}
	}
	return isQuorum(voters, present)
}

// first returns a step for the first member for which ok returns true.
func (p *planner) first(kind StepKind, why string, ok func(*Member) bool) (Step, bool) {
	for _, m := range p.sorted {
		if !m.isInconsistent() && ok(m) {
			return Step{Kind: kind, ID: m.ID, Why: why}, true
		}
	}
	return Step{}, false
}

// halt applies R0.
func (p *planner) halt() (Step, bool) {
	switch self := p.byID[p.Self]; {
	case self == nil || !self.hasVote():
		return Step{Why: fmt.Sprintf("member %x plans, but has no vote in raft", p.Self)}, true
	case !isQuorum(p.voters, p.presentVoters):
		return Step{Why: fmt.Sprintf("only %d of %d voters are present", p.presentVoters, p.voters)}, true
	}
	return Step{}, false
}

// removeIdle applies R1.
func (p *planner) removeIdle() (Step, bool) {
	return p.first(RemoveRaft, "was removed from the membership", func(m *Member) bool {
		return m.InRaft && !m.InState && m.ID != p.Self && !(m.Voter && m.Present) && p.hasQuorumWithout(m)
	})
}

// addVoter applies R2.
func (p *planner) addVoter() (Step, bool) {
	return p.first(AddVoter, "is a voter of the membership and has caught up", func(m *Member) bool {
		return m.isVoter() && m.Started && m.InRaft && !m.Voter && p.hasCaughtUp(m) && isQuorum(p.voters+1, p.presentVoters+1)
	})
}

// addNonvoter applies R3.
func (p *planner) addNonvoter() (Step, bool) {
	return p.first(AddNonvoter, "is a member and has appeared", func(m *Member) bool {
		return m.InState && m.Present && !m.InRaft
	})
}

// promote applies R4 and R5.
func (p *planner) promote() (Step, bool) {
	for _, m := range p.sorted {
		if !p.isReady(m) || !isQuorum(p.voters+1, p.presentVoters+1) {
			continue
		}
		if m.Witness {
			return Step{Kind: Promote, ID: m.ID, Why: "is a witness and is stable"}, true
		}
		gone := p.findPlace(m)
		if gone == nil && (p.mayReturn(m) || p.standBy()) || p.countVoters(gone) >= p.MaxVoters {
			continue
		}
		if gone == nil {
			return Step{Kind: Promote, ID: m.ID, Why: "has caught up and is stable"}, true
		}
		why := fmt.Sprintf("has caught up and is stable, and takes the place of member %x", gone.ID)
		return Step{Kind: Promote, ID: m.ID, Replaces: gone.ID, Why: why}, true
	}
	return Step{}, false
}

// findPlace returns the member that m would replace if it were promoted now: the one that it was to replace,
// else the first lost voter without a successor. It returns nil if there is none.
func (p *planner) findPlace(m *Member) *Member {
	if old := p.predecessor(m); old != nil {
		return old
	}
	for _, lost := range p.sorted {
		if p.isLost(lost) && p.successor(lost) == nil {
			return lost
		}
	}
	return nil
}

// mayReturn reports whether the member that m is to replace has only just become absent.
func (p *planner) mayReturn(m *Member) bool {
	old := p.byID[m.Replaces]
	return old != nil && old.ID != m.ID && old.InState && old.Started && !old.Present && p.predecessor(m) == nil
}

// standBy reports whether R5 keeps learners that would replace nobody.
func (p *planner) standBy() bool {
	if p.voters%2 == 0 || p.ReplaceAfter < 0 {
		return false
	}
	lost, ready := 0, 0
	for _, m := range p.sorted {
		if m.isVoter() && m.hasVote() && m.Started && !m.Present && p.successor(m) == nil {
			lost++
		}
		if p.isReady(m) {
			ready++
		}
	}
	return ready <= lost
}

// countVoters returns the number of voters in the membership without gone, and without those that are being
// replaced.
func (p *planner) countVoters(gone *Member) int {
	n := 0
	for _, m := range p.sorted {
		if !m.isVoter() || m == gone {
			continue
		}
		if h := p.successor(m); h != nil && h.isVoter() && p.predecessor(h) != nil {
			continue
		}
		n++
	}
	return n
}

// removeVoting applies R6 to all members but the leader.
func (p *planner) removeVoting() (Step, bool) {
	return p.first(RemoveRaft, "was removed from the membership", func(m *Member) bool {
		return m.InRaft && !m.InState && m.ID != p.Self && p.hasQuorumWithout(m)
	})
}

// release applies R7 to members that are back.
func (p *planner) release() (Step, bool) {
	return p.first(Release, "need not replace a member that is back", func(m *Member) bool {
		old := p.byID[m.Replaces]
		return m.isVoter() && old != nil && old.ID != m.ID && old.InState && old.Present
	})
}

// removeReplaced applies R7 to members that are still absent.
func (p *planner) removeReplaced() (Step, bool) {
	return p.first(RemoveMember, "is away, and its place is taken", func(m *Member) bool {
		h := p.successor(m)
		if h == nil || p.predecessor(h) == nil || !h.Present || !h.InRaft || !p.hasQuorumWithout(m) {
			return false
		}
		if h.isVoter() {
			return h.Voter || h.Started && p.hasCaughtUp(h)
		}
		return !m.isVoter() && p.isStable(h)
	})
}

// removeSelf applies R6 to the leader. A witness that has heard of the removal no longer answers this leader, so it
// counts as present. That is safe: the leader only hands over, and the next one decides with its own view.
func (p *planner) removeSelf() (Step, bool) {
	present := p.presentVoters
	for _, m := range p.sorted {
		switch {
		case m.ID == p.Self || !m.hasVote():
		case !m.InState: // two removed voters could hand over to each other without end
			return Step{}, false
		case m.Witness && !m.Present:
			present++
		}
	}

	return p.first(RemoveRaft, "was removed from the membership", func(m *Member) bool {
		return m.ID == p.Self && m.InRaft && !m.InState && isQuorum(p.voters-1, present-1)
	})
}

// explain returns the step None, with the first reason why a member has to wait.
func (p *planner) explain() Step {
	for _, m := range p.sorted {
		switch {
		case m.isInconsistent():
			return Step{ID: m.ID, Why: "votes in raft but is a learner in the membership"}
		case m.InRaft && !m.InState:
			return Step{ID: m.ID, Why: "was removed from the membership, but without its vote there would be no quorum"}
		case p.isReady(m) && p.mayReturn(m):
			return Step{ID: m.ID, Why: fmt.Sprintf("waits to see whether member %x comes back", m.Replaces)}
		case p.isReady(m) && p.standBy():
			return Step{ID: m.ID, Why: "stands by to replace a voter that is lost"}
		case p.isReady(m):
			return Step{ID: m.ID, Why: fmt.Sprintf("is ready, but there are %d voters already", p.countVoters(nil))}
		}
	}
	return Step{}
}
