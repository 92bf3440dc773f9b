package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"limpet/test/testbed/testtime"
)

// now is View.Now in all tests. Unless a test says otherwise, the members have been in their state for a day.
var now = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

const day = 24 * time.Hour

// voter returns a voter that is present and has caught up. The leader is voter(1).
func voter(id uint64) Member {
	return Member{
		ID: id, InState: true, Started: true, InRaft: true, Voter: true,
		Present: true, Match: 5000, PresentSince: now.Add(-day),
	}
}

// auto returns a learner that joined by itself, is present and has caught up.
func auto(id uint64) Member {
	m := voter(id)
	m.Learner, m.Auto, m.Voter = true, true, false
	return m
}

// with returns the member after these changes.
func (m Member) with(changes ...func(*Member)) Member {
	for _, c := range changes {
		c(&m)
	}
	return m
}

func away(d time.Duration) func(*Member) {
	return func(m *Member) { m.Present, m.AbsentSince, m.PresentSince = false, now.Add(-d), time.Time{} }
}
func replaces(id uint64) func(*Member) { return func(m *Member) { m.Replaces = id } }
func addedByOperator(m *Member)        { m.Auto = false }
func noVote(m *Member)                 { m.Voter = false }
func notInRaft(m *Member)              { m.InRaft, m.Voter = false, false }
func removed(m *Member)                { m.InState, m.Learner, m.Auto = false, false, false }
func neverStarted(m *Member) {
	m.Started, m.InRaft, m.Voter, m.Match = false, false, false, 0
	away(day)(m)
}
func behind(m *Member)      { m.Match = 100 }
func witness(m *Member)     { m.Witness = true }
func unknownLog(m *Member)  { m.Match = 0 }
func justStarted(m *Member) { m.PresentSince = now.Add(-time.Second) }

func voters(n int) []Member {
	var ms []Member
	for id := range n {
		ms = append(ms, voter(uint64(id+1)))
	}
	return ms
}

var nextTable = []struct {
	name    string
	members []Member
	want    Step // expected step, without Why
	why     string
	max     int
	last    uint64 // View.LastIndex; 0 means 5000
	never   bool   // members are never replaced: ReplaceAfter is negative
}{
	{name: "nothing to do", members: voters(3)},
	{name: "R0: without a quorum nothing is done",
		members: []Member{voter(1), voter(2).with(away(day)), voter(3).with(away(day)), auto(4), voter(5).with(notInRaft)},
		why:     "only 1 of 3 voters are present"},
	{name: "R0: a leader without a vote does nothing", members: []Member{auto(1), voter(2)}, why: "member 1 plans, but has no vote in raft"},
	{name: "R0: a learner with a vote is an error",
		members: []Member{voter(1), auto(2).with(func(m *Member) { m.Voter = true })},
		want:    Step{ID: 2}, why: "votes in raft but is a learner in the membership"},
	{name: "R0: a learner with a vote does not delay others",
		members: []Member{voter(1), auto(2).with(func(m *Member) { m.Voter = true }), voter(3).with(notInRaft)},
		want:    Step{Kind: AddNonvoter, ID: 3}},

	{name: "R0: a learner with a vote is not removed",
		members: []Member{voter(1), voter(2), auto(3).with(away(time.Hour), func(m *Member) { m.Voter = true }), voter(4).with(replaces(3))},
		want:    Step{ID: 3}, why: "votes in raft but is a learner in the membership"},

	{name: "R1: a removed member that is absent is removed from raft",
		members: []Member{voter(1), voter(2), voter(3).with(removed, away(0)), auto(4)}, want: Step{Kind: RemoveRaft, ID: 3}},
	{name: "R1: a removed member without a vote is removed from raft first",
		members: []Member{voter(1), voter(2).with(noVote), auto(4).with(removed)}, want: Step{Kind: RemoveRaft, ID: 4}},

	{name: "R2: a voter that has caught up gets its vote", members: []Member{voter(1), voter(2).with(noVote)}, want: Step{Kind: AddVoter, ID: 2}},
	{name: "R2: a voter need not be present for long", members: []Member{voter(1), voter(2).with(noVote, justStarted)}, want: Step{Kind: AddVoter, ID: 2}},
	{name: "R2: no vote while its log is behind", members: []Member{voter(1), voter(2).with(noVote, behind)}},
	{name: "R2: no vote while its log is unknown", last: 10, members: []Member{voter(1), voter(2).with(noVote, unknownLog)}},
	{name: "R2: no vote while it is absent", members: []Member{voter(1), voter(2).with(noVote, away(0))}},

	{name: "R3: a new voter is added to raft", members: []Member{voter(1), voter(2).with(notInRaft)}, want: Step{Kind: AddNonvoter, ID: 2}},
	{name: "R3: a new learner is added to raft", members: []Member{voter(1), auto(2).with(addedByOperator, notInRaft)}, want: Step{Kind: AddNonvoter, ID: 2}},
	{name: "R3: a voter that never started is not added to raft", members: []Member{voter(1), voter(2).with(neverStarted)}},
	{name: "R3: members are added before others are promoted", members: []Member{voter(1), auto(2), voter(3).with(notInRaft)}, want: Step{Kind: AddNonvoter, ID: 3}},

	{name: "R4: a learner that has caught up is promoted", members: []Member{voter(1), auto(2)}, want: Step{Kind: Promote, ID: 2}},
	{name: "R4: the learner with the lowest ID is promoted", members: []Member{auto(3), voter(1), auto(2)}, want: Step{Kind: Promote, ID: 2}},
	{name: "R4: no promotion while its log is behind", members: []Member{voter(1), auto(2).with(behind)}},
	{name: "R4: no promotion while it is absent", members: []Member{voter(1), auto(2).with(away(0))}},
	{name: "R4: no promotion before it was present for a while", members: []Member{voter(1), auto(2).with(justStarted)}},
	{name: "R4: no promotion before it is in raft", members: []Member{voter(1), auto(2).with(notInRaft)}, want: Step{Kind: AddNonvoter, ID: 2}},
	{name: "R4: no promotion if an operator added it", members: []Member{voter(1), auto(2).with(addedByOperator)}},
	{name: "R4: a seventh voter", members: append(voters(6), auto(7)), want: Step{Kind: Promote, ID: 7}},
	{name: "R4: no eighth voter", members: append(voters(7), auto(8)), want: Step{ID: 8}, why: "is ready, but there are 7 voters already"},
	{name: "R4: a voter that never started counts", max: 2,
		members: []Member{voter(1), voter(2).with(neverStarted), auto(3)}, want: Step{ID: 3}, why: "is ready, but there are 2 voters already"},

	{name: "R5: a new member replaces the one it came for",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Minute)), auto(4).with(replaces(3))},
		want:    Step{Kind: Promote, ID: 4, Replaces: 3}},
	{name: "R5: a replacement may exceed MaxVoters", max: 3,
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Minute)), auto(4).with(replaces(3))},
		want:    Step{Kind: Promote, ID: 4, Replaces: 3}},
	{name: "R5: a member that is absent for a moment is not replaced",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Millisecond)), auto(4).with(replaces(3))},
		want:    Step{ID: 4}, why: "waits to see whether member 3 comes back"},
	{name: "R5: a replacement need not be present for long",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Second)), auto(4).with(replaces(3), justStarted)},
		want:    Step{Kind: Promote, ID: 4, Replaces: 3}},
	{name: "R5: a member that is back is not replaced",
		members: []Member{voter(1), voter(2), voter(3), auto(4).with(replaces(3))}, want: Step{Kind: Promote, ID: 4}},
	{name: "R5: a voter that is absent for long is replaced",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), auto(4)}, want: Step{Kind: Promote, ID: 4, Replaces: 3}},
	{name: "R5: a witness does not replace it",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), auto(4).with(witness)},
		want:    Step{Kind: Promote, ID: 4}},
	{name: "R5: it is replaced even with MaxVoters voters", max: 3,
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), auto(4)}, want: Step{Kind: Promote, ID: 4, Replaces: 3}},
	{name: "R5: only one member replaces it, and MaxVoters holds for the other", max: 3,
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), voter(4).with(replaces(3), noVote, behind), auto(5)},
		want:    Step{ID: 5}, why: "is ready, but there are 3 voters already"},
	{name: "R5: a voter with a replacement does not get a second one",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), voter(4).with(replaces(3), noVote, behind), auto(5)},
		want:    Step{Kind: Promote, ID: 5}},
	{name: "R5: a member that never started is not replaced",
		members: []Member{voter(1), voter(2), voter(3).with(neverStarted), auto(4).with(replaces(3))}, want: Step{Kind: Promote, ID: 4}},
	{name: "R5: a learner that an operator added is not a replacement",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), auto(4).with(replaces(3), addedByOperator), auto(5)},
		want:    Step{Kind: Promote, ID: 5, Replaces: 3}},
	{name: "R5: a replacement that is absent for long does not count", max: 3,
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), auto(4).with(replaces(3), away(time.Hour)), auto(5)},
		want:    Step{Kind: Promote, ID: 5, Replaces: 3}},
	{name: "R5: a learner is kept while a voter is absent for a minute",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Minute)), auto(4)}, want: Step{ID: 4}, why: "stands by to replace a voter that is lost"},
	{name: "R5: only one learner is kept for one voter",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Minute)), auto(4), auto(5)}, want: Step{Kind: Promote, ID: 4}},
	{name: "R5: no learner is kept if its vote lets more members fail",
		members: append(voters(3), voter(4).with(away(time.Minute)), auto(5)), want: Step{Kind: Promote, ID: 5}},
	{name: "R5: no learner is kept if members are never replaced", never: true,
		members: []Member{voter(1), voter(2), voter(3).with(away(day)), auto(4)}, want: Step{Kind: Promote, ID: 4}},
	{name: "R5: no learner is kept for a voter that never started",
		members: append(voters(3), voter(4).with(neverStarted), auto(5)), want: Step{Kind: Promote, ID: 5}},

	{name: "R6: a removed voter that is present is removed from raft",
		members: []Member{voter(1), voter(2), voter(3).with(removed)}, want: Step{Kind: RemoveRaft, ID: 3}},
	{name: "R6: others are promoted before that", members: []Member{voter(1), voter(2), voter(3).with(removed), auto(4)}, want: Step{Kind: Promote, ID: 4}},
	{name: "R6: a removed voter stays if the others would have no quorum",
		members: []Member{voter(1), voter(2).with(removed), voter(3).with(away(day))},
		want:    Step{ID: 2}, why: "was removed from the membership, but without its vote there would be no quorum"},
	{name: "R6: the leader is removed last", members: []Member{voter(1).with(removed), voter(2), voter(3).with(removed)}, want: Step{Kind: RemoveRaft, ID: 3}},
	{name: "R6: the leader is removed, too", members: []Member{voter(1).with(removed), voter(2)}, want: Step{Kind: RemoveRaft, ID: 1}},
	{name: "R6: the leader stays if it is alone", members: []Member{voter(1).with(removed)},
		want: Step{ID: 1}, why: "was removed from the membership, but without its vote there would be no quorum"},
	{name: "R6: the leader stays if the others would have no quorum", members: []Member{voter(1).with(removed), voter(2), voter(3).with(away(day))},
		want: Step{ID: 1}, why: "was removed from the membership, but without its vote there would be no quorum"},
	{name: "R6: the leader is removed although the witness does not answer it",
		members: []Member{voter(1).with(removed), voter(2), voter(3).with(witness, away(0))},
		want:    Step{Kind: RemoveRaft, ID: 1}},
	{name: "R6: the leader stays while another removed voter must stay",
		members: []Member{voter(1).with(removed), voter(2).with(removed), voter(3), voter(4).with(away(0)),
			voter(5).with(witness, away(0))},
		want: Step{ID: 1},
		why:  "was removed from the membership, but without its vote there would be no quorum"},
	{name: "R6: the leader stays if only the witness answers",
		members: []Member{voter(1).with(removed), voter(2).with(away(0)), voter(3).with(witness)},
		want:    Step{ID: 1},
		why:     "was removed from the membership, but without its vote there would be no quorum"},

	{name: "R7: a replaced member is removed",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), voter(4).with(replaces(3))}, want: Step{Kind: RemoveMember, ID: 3}},
	{name: "R7: it is removed before its replacement gets its vote",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Hour)), voter(4).with(replaces(3), noVote)},
		want:    Step{Kind: RemoveMember, ID: 3}},
	{name: "R7: it is not removed while its replacement is behind",
		members: []Member{voter(1), voter(2), voter(3).with(away(day)), voter(4).with(replaces(3), noVote, behind)}},
	{name: "R7: it is not removed while its replacement is absent",
		members: append(voters(4), voter(5).with(away(time.Hour)), voter(6).with(replaces(5), away(time.Second)))},
	{name: "R7: a replaced member that is back for long stays",
		members: []Member{voter(1), voter(2), voter(3), voter(4).with(replaces(3))}, want: Step{Kind: Release, ID: 4}},
	{name: "R7: a replaced member that was absent for a moment stays",
		members: []Member{voter(1), voter(2), voter(3).with(away(time.Millisecond)), voter(4).with(replaces(3))}},
	{name: "R7: a replaced learner is removed",
		members: append(voters(3), auto(4).with(away(time.Hour)), auto(5).with(replaces(4))), max: 3,
		want: Step{Kind: RemoveMember, ID: 4}},
	{name: "R7: a lost voter without a replacement stays", members: append(voters(3), voter(4).with(away(day)))},
	{name: "R7: a member that never started stays", members: append(voters(2), voter(3).with(neverStarted), voter(4).with(replaces(3)))},
	{name: "R7: the replaced member does not exist", members: append(voters(3), voter(4).with(replaces(99)))},
}

// TestNextStep checks the step for each case of the rules R0 to R7, see Next. The order of the members must
// not matter.
func TestNextStep(t *testing.T) {
	for _, tt := range nextTable {
		t.Run(tt.name, func(t *testing.T) {
			v := View{Self: 1, Now: now, LastIndex: cmp.Or(tt.last, 5000), Members: tt.members, MaxVoters: tt.max}
			if tt.never {
				v.ReplaceAfter = -1
			}
			before := slices.Clone(v.Members)
			got := Next(v)
			if why := got.Why; tt.why != "" && why != tt.why || why == "" && got.Kind != None {
				t.Errorf("got reason %q, want %q", why, tt.why)
			}
			got.Why = ""
			if got != tt.want {
				t.Errorf("got %v, want %v, for %+v", got, tt.want, v)
			}
			if !slices.Equal(v.Members, before) {
				t.Errorf("Next changed its View to %+v, want %+v", v.Members, before)
			}
			slices.Reverse(v.Members)
			if again := Next(v); again.Kind != got.Kind || again.ID != got.ID {
				t.Errorf("with the members in another order: got %v, want %v", again, got)
			}
		})
	}
}

// simulation is a model of a cluster: its membership, raft's configuration, and boards that start and stop.
type simulation struct {
	t       *testing.T
	rnd     *rand.Rand
	view    View
	next    uint64
	removed map[uint64]bool // members that an operator or a step has removed
	steps   []Step
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{t: t, rnd: rand.New(rand.NewPCG(seed, 0)), next: 2, removed: map[uint64]bool{}}
	s.view = View{Self: 1, Now: now, LastIndex: 5000, MaxVoters: 3 + 2*s.rnd.IntN(3), Members: []Member{voter(1)}}
	return s
}

func (s *simulation) member(id uint64) *Member {
	for i := range s.view.Members {
		if m := &s.view.Members[i]; m.ID == id {
			return m
		}
	}
	return nil
}

// quorum reports whether the present voters are a quorum of raft's configuration.
func (s *simulation) quorum() bool {
	voters, present := 0, 0
	for _, m := range s.view.Members {
		if m.InRaft && m.Voter {
			voters++
			if m.Present {
				present++
			}
		}
	}
	return voters > 0 && present > voters/2
}

// event changes a random member or adds one, as boards and operators do. The leader's board is never switched
// off.
func (s *simulation) event() {
	s.view.Now = s.view.Now.Add(time.Duration(s.rnd.IntN(400)) * time.Second)
	var m *Member
	if n := len(s.view.Members); n > 1 {
		m = &s.view.Members[1+s.rnd.IntN(n-1)]
	}
	switch k := s.rnd.IntN(10); {
	case k < 2 && s.next < 30: // a board joins by itself, perhaps to replace another one
		joined := Member{ID: s.next, InState: true, Learner: true, Auto: true}
		if m != nil && s.rnd.IntN(3) == 0 && m.InState && !m.Present {
			joined.Replaces = m.ID
		}
		s.add(joined)
	case k == 2 && s.next < 30: // an operator adds a member, which may never start
		s.add(Member{ID: s.next, InState: true, Learner: s.rnd.IntN(2) == 0})
	case m == nil:
	case k < 6: // a board is switched on or off
		if m.Present {
			s.off(m)
		} else {
			s.on(m)
		}
	case k == 6 && m.InState: // an operator removes a member
		m.InState, m.Learner, m.Auto, m.Replaces = false, false, false, 0
		s.removed[m.ID] = true
	}
}

func (s *simulation) add(m Member) {
	s.next++
	m.AbsentSince = s.view.Now
	s.view.Members = append(s.view.Members, m)
	if s.rnd.IntN(4) > 0 {
		s.on(&s.view.Members[len(s.view.Members)-1])
	}
}

func (s *simulation) on(m *Member) {
	m.Present, m.Started, m.AbsentSince, m.PresentSince = true, true, time.Time{}, s.view.Now
}

func (s *simulation) off(m *Member) {
	m.Present, m.AbsentSince, m.PresentSince = false, s.view.Now, time.Time{}
}

// step takes the next step, after checking it. It returns false if there is nothing to do.
func (s *simulation) step() bool {
	for i := range s.view.Members {
		if m := &s.view.Members[i]; m.InRaft && m.Present {
			m.Match = s.view.LastIndex // its log is up to date
		}
	}
	s.rnd.Shuffle(len(s.view.Members)-1, func(i, j int) {
		ms := s.view.Members[1:]
		ms[i], ms[j] = ms[j], ms[i]
	})
	step := Next(s.view)
	if step.Kind == None {
		return false
	}
	s.steps = append(s.steps, step)
	had := s.quorum()
	s.check(step)
	s.apply(step)
	if had && !s.quorum() {
		s.fail("no quorum after the step")
	}
	return true
}

func (s *simulation) fail(why string) {
	s.t.Helper()
	s.t.Fatalf("%s; steps %+v; view %+v", why, s.steps[max(0, len(s.steps)-5):], s.view)
}

// check fails the test if the step breaks a rule. It does not use the code of Next for that.
func (s *simulation) check(step Step) {
	m := s.member(step.ID)
	switch step.Kind {
	case RemoveMember:
		taken := slices.ContainsFunc(s.view.Members, func(h Member) bool {
			return h.Replaces == m.ID && h.Present && h.InRaft && (!h.Learner || m.Learner)
		})
		if m.Present || !taken || m.ID == s.view.Self {
			s.fail("removed a member that is present, or has no replacement")
		}
	case RemoveRaft:
		if !s.removed[m.ID] && m.InState {
			s.fail("removed a member from raft that is in the membership")
		}
	case AddVoter:
		if !m.Present || m.Learner || m.Match == 0 {
			s.fail("gave a vote to a member that is absent, empty or a learner")
		}
	case AddNonvoter:
		if !m.Present {
			s.fail("added an absent member to raft")
		}
	case Promote:
		if !m.Present || !m.Auto {
			s.fail("promoted a member that is absent, or that an operator added")
		}
	}
}

func (s *simulation) apply(step Step) {
	m := s.member(step.ID)
	switch step.Kind {
	case AddNonvoter:
		m.InRaft = true
	case AddVoter:
		m.Voter = true
	case RemoveRaft:
		m.InRaft, m.Voter = false, false
	case Promote:
		m.Learner, m.Replaces = false, step.Replaces
	case Release:
		m.Replaces = 0
	case RemoveMember:
		m.InState, m.Learner = false, false
		s.removed[m.ID] = true
	}
	s.view.Members = slices.DeleteFunc(s.view.Members, func(m Member) bool { return !m.InState && !m.InRaft })
}

// finish lets time pass without events, and takes all steps.
func (s *simulation) finish() {
	for range 4 {
		s.view.Now = s.view.Now.Add(time.Hour)
		for n := 0; s.step(); n++ {
			if n > 200 {
				s.fail("more than 200 steps without an event")
			}
		}
	}
}

// checkFinished checks the state after finish, if there is a quorum.
func (s *simulation) checkFinished() {
	voters, learners := 0, 0
	for _, m := range s.view.Members {
		switch {
		case m.InState && m.Present && !m.InRaft:
			s.fail(fmt.Sprintf("member %d is present, but not in raft", m.ID))
		case m.InState && m.Present && !m.Learner && !m.Voter:
			s.fail(fmt.Sprintf("member %d is a voter without a vote", m.ID))
		case m.InRaft && !m.InState && m.ID != 1 && !m.Present:
			s.fail(fmt.Sprintf("member %d was removed, but is still in raft", m.ID))
		}
		if m.InState && !m.Learner {
			voters++
		}
		if m.InState && m.Present && m.Learner && m.Auto {
			learners++
		}
	}
	if learners > 0 && voters < s.view.MaxVoters {
		s.fail(fmt.Sprintf("%d learners were not promoted, with %d voters and at most %d allowed", learners, voters, s.view.MaxVoters))
	}
}

// TestRandomEvents checks after random events that each step follows the rules and keeps the quorum, and that
// the steps lead to the right state.
func TestRandomEvents(t *testing.T) {
	testtime.OneThing(t)
	kinds := map[StepKind]int{}
	for seed := range testtime.Size[uint64](400, 2000) {
		s := newSimulation(t, seed)
		for range 60 {
			s.event()
			for range s.rnd.IntN(4) {
				s.step()
			}
		}
		s.finish()
		if s.quorum() {
			s.checkFinished()
		}
		for _, step := range s.steps {
			kinds[step.Kind]++
		}
	}
	for k := AddNonvoter; k <= Release; k++ {
		if kinds[k] == 0 {
			t.Errorf("the step %v was never taken, want each kind at least once: %v", k, kinds)
		}
	}
}

// TestRandomStates checks that a step keeps the quorum in any state, even in one that no events lead to.
func TestRandomStates(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	coin := func() bool { return rnd.IntN(2) == 0 }
	for range testtime.Size(40_000, 200_000) {
		s := &simulation{t: t, rnd: rnd, removed: map[uint64]bool{}}
		s.view = View{Self: 1, Now: now, LastIndex: 5000, MaxVoters: 1 + rnd.IntN(6)}
		for id := range uint64(1 + rnd.IntN(7)) {
			m := Member{
				ID: id + 1, InState: coin(), Learner: coin(), Auto: coin(), Replaces: uint64(rnd.IntN(8)), Started: coin(),
				InRaft: coin(), Present: coin(), Match: uint64(rnd.IntN(2) * 5000), PresentSince: now.Add(-time.Minute),
			}
			m.Voter = m.InRaft && coin()
			if !m.Present {
				m.AbsentSince = now.Add(-time.Duration(rnd.IntN(1200)) * time.Second)
			}
			if id == 0 { // the leader is present and votes
				m.InRaft, m.Voter, m.Present = true, true, true
			}
			s.view.Members = append(s.view.Members, m)
		}
		step := Next(s.view)
		if had := s.quorum(); step.Kind == None {
			continue
		} else if !had {
			s.fail(fmt.Sprintf("%v without a quorum", step))
		}
		s.steps = []Step{step}
		s.apply(step)
		if !s.quorum() {
			s.fail("no quorum after the step")
		}
	}
}
