package backup

import (
	"context"
	"testing"
	"time"
)

func (m *testMember) wantLoss(when string, want bool) {
	m.c.Helper()
	if got := m.State().LostAtMs != 0; got != want {
		m.c.Errorf("%s: got a loss %v, want %v", when, got, want)
	}
}

func TestLossEndsWhenTheDiskIsBack(t *testing.T) {
	c := newTestCluster(t, 1)
	m := c.members[0]
	m.cfg.Retention = 1
	for range 3 {
		c.now = c.now.Add(25 * time.Hour)
		c.put("a", "1")
		c.ship()
		m.wantLoss("after the retention has removed a generation", false)
	}

	first := c.place.objects
	c.place.objects = map[string][]byte{}
	c.rest()
	m.wantLoss("with an empty disk", true)

	c.place.objects = first
	c.rest()
	m.wantLoss("with the first disk", false)
}

// TestLossOfAnEmptiedBucket has a segment that is uploaded before the member notices the loss.
func TestLossOfAnEmptiedBucket(t *testing.T) {
	c := newTestCluster(t, 1)
	m := c.members[0]
	c.ship()

	clear(c.place.objects)
	c.put("a", "1")
	check(t, m.shipChanges(t.Context()))
	c.rest()
	m.wantLoss("after the new base", true)
	c.wantRestore(Target{}, c.state())

	m.loss.at = m.loss.at.Add(-time.Duration(m.cfg.Retention) * m.cfg.Generation)
	m.wantLoss("after the retention", false)
}

func TestMemberThatTakesOverNoticesALoss(t *testing.T) {
	c := newTestCluster(t, 2)
	leader, shipper := c.members[0], c.members[1]
	shipper.choose(t.Context())
	check(t, shipper.shipAll())
	shipper.noteSuccess()
	leader.cfg.Others = func(context.Context) map[uint64]State { return map[uint64]State{2: shipper.State()} }
	leader.choose(t.Context())

	clear(c.place.objects)
	c.put("a", "1")
	leader.shippedByOthers = 0 // the other member has died
	c.ship()
	leader.wantLoss("after the takeover", true)
}

func TestLossOutlastsRestarts(t *testing.T) {
	c := newTestCluster(t, 1)
	m := c.members[0]
	shipAndRestart := func() {
		c.now = c.now.Add(time.Minute)
		c.put("a", c.now.String())
		c.ship()
		check(t, m.storeLoss())
		m.restart()
	}

	shipAndRestart()
	clear(c.place.objects)
	shipAndRestart()
	m.wantLoss("after the place was emptied while the member was stopped", true)

	check(t, m.Accept())
	m.restart()
	m.wantLoss("after Accept", false)

	shipAndRestart()
	clear(c.place.objects)
	m.cfg.FullPlace = "another place"
	m.restart()
	shipAndRestart()
	m.wantLoss("in another, empty place", false)
}
