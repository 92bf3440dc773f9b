package stories

import (
	"testing"
	"time"
)

// TestStoppedLeaderAvoidsASlowCard stops an idle leader, so both followers have its whole log.
func TestStoppedLeaderAvoidsASlowCard(t *testing.T) {
	onShapes(t, func(s *story) {
		for round := range 4 {
			leader, followers := s.roles()
			slow, fast := followers[round%2], followers[1-round%2]
			slow.host.SetSyncTime(200 * time.Millisecond)
			s.wantCalm(5 * time.Second)
			time.Sleep(time.Second)

			leader.stop()
			s.start(leader)
			s.awaitVoters()
			if next, _ := s.roles(); next != fast {
				s.violation("%s leads, although only %s has a fast card", next.name, fast.name)
			}
			slow.host.SetSyncTime(0)
		}
	}, "three")
}
