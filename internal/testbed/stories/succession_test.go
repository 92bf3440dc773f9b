package stories

import (
	"testing"
	"time"

	"limpet/internal/testbed/sim"
	"limpet/testtime"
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

// TestLeadershipLeavesCardsThatPause has two such boards on a LAN, and a distant one with a sound disk.
func TestLeadershipLeavesCardsThatPause(t *testing.T) {
	onShapes(t, func(s *story) {
		leader, followers := s.roles()
		cards, distant := []*board{leader, followers[0]}, followers[1]
		s.setLines(distant, sim.Line{Delay: 25 * time.Millisecond})
		for _, b := range cards {
			b.host.SetSyncTime(10 * time.Millisecond)
		}

		term := s.term()
		for round := range testtime.Size(3, 15) {
			w := s.writeSteadily(distant)
			time.Sleep(5 * time.Second)
			cards[round%2].host.PauseCard(3 * time.Second)
			time.Sleep(5 * time.Second)
			w.stop()
			time.Sleep(110 * time.Second)
		}

		elections := s.term() - term
		s.step("%d elections", elections)
		if last, _ := s.roles(); elections > 3 || last != distant {
			s.violation("%s leads after %d elections, want %s after 3 at most", last.name, elections, distant.name)
		}
	}, "three")
}
