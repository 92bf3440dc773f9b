package stories

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"limpet/internal/finding"
)

// TestQuorumReturnsAsARestoreBegins gives the old cluster its quorum just as the restored member ends its pause, or
// stores that. Either cluster may win, but only one.
func TestQuorumReturnsAsARestoreBegins(t *testing.T) {
	for _, c := range []struct {
		name      string
		shape     siteShape
		hasCalled bool // the restored member has seen the third board before
	}{
		{"a member starts", founded, false},
		{"a member starts again", founded, true},
		{"the witness starts", pair, false},
	} {
		for delay := 6 * time.Second; delay <= 9*time.Second; delay += time.Second {
			t.Run(fmt.Sprint(c.name, " after ", delay), func(t *testing.T) {
				tellCase(t, c.shape, func(s *ownerStory) { s.restoreBeforeQuorum(delay, c.hasCalled) })
			})
		}
	}
}

// restoreBeforeQuorum restores the first board while the second one runs. The third one starts after the delay.
func (s *ownerStory) restoreBeforeQuorum(delay time.Duration, hasCalled bool) {
	restored, third := s.site[0], s.boards[2]
	s.switchOff(restored)
	s.switchOff(third)
	time.Sleep(5 * time.Second)

	s.restore(restored)
	returns := time.Now().Add(delay)
	if hasCalled {
		time.Sleep(300 * time.Millisecond)
		s.start(third)
		time.Sleep(200 * time.Millisecond)
		s.switchOff(third)
	}
	time.Sleep(2 * time.Second)
	restored.host.SetSyncTime(300 * time.Millisecond) // only now, since it would lengthen the pause

	time.Sleep(time.Until(returns))
	s.start(third)
	s.observe(40 * time.Second)
	s.await(returnLimit, "a cluster to take writes", func() bool { return len(s.serving()) > 0 })
}

// TestKeepLastsAsAnOldMemberStarts checks that a call of the old cluster does not undo the owner's choice.
func TestKeepLastsAsAnOldMemberStarts(t *testing.T) {
	tellCase(t, founded, func(s *ownerStory) {
		s.restore(s.site[0])
		s.wantFinding(s.site[0], finding.Superseded)
		s.switchOffAll()
		s.switchOn(s.site[0])
		time.Sleep(300 * time.Millisecond) // within its first look

		s.ask(s.site[0], http.MethodPost, "/member/keep")
		s.switchOn(s.site[1])
		s.awaitServing(s.site[0])
	})
}

// TestEarlierRestoreYieldsToAClaim starts an earlier restore while the later one waits for the old member to yield.
func TestEarlierRestoreYieldsToAClaim(t *testing.T) {
	tellCase(t, founded, func(s *ownerStory) {
		later, earlier := s.site[0], s.site[1]
		s.switchOff(later)
		s.restore(earlier)
		s.switchOff(earlier)
		time.Sleep(5 * time.Second)

		s.restore(later)
		later.host.SetSyncTime(300 * time.Millisecond)
		time.Sleep(20 * time.Second)
		s.start(earlier)
		time.Sleep(time.Minute)
		s.awaitServing(later)
	})
}
