package stories

import (
	"testing"
	"time"

	"limpet/internal/testbed/membertest"
	"limpet/internal/testbed/sim"
)

// TestRestartWaitsForNoTimer runs in simulated time, which passes only while a member waits.
func TestRestartWaitsForNoTimer(t *testing.T) { sim.Run(t, testRestartWaitsForNoTimer) }

func testRestartWaitsForNoTimer(t *testing.T, network *sim.Network) {
	members := membertest.StartAll(t, membertest.Founders(t, network, 3)...)
	for _, away := range []time.Duration{time.Second, 10 * time.Second} {
		for i, m := range members {
			m.Put("k", "v")
			time.Sleep(2 * time.Second)
			m.Stop()
			time.Sleep(away)
			began := time.Now()
			members[i] = membertest.Start(t, m.Config)
			members[i].WantValue("k", "v")
			if took, heartbeat := time.Since(began), m.Config.Election/10; took >= heartbeat {
				t.Errorf("after %v away, %s has waited for %v", away, m.Config.Name, took)
			}
		}
	}
}
