package backup

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"
)

// rest lets the time of three looks pass without a change.
func (c *testCluster) rest() {
	c.Helper()
	for range 3 {
		c.now = c.now.Add(lookPause(c.members[0].cfg.Interval))
		c.ship()
	}
}

func TestTwoRequestsForEachLook(t *testing.T) {
	c := newTestCluster(t, 1)
	c.put("a", "1")
	c.ship()
	c.rest()   // the first looks list the line
	c.commit() // an election
	before := c.place.requests
	c.ship()
	c.rest()
	if got, st := c.place.requests-before, c.members[0].State(); got != 6 || st.LagMs != 0 {
		t.Errorf("got %d requests for three looks, and the state %+v", got, st)
	}
}

// TestPlaceChanges changes the place below a member. Whenever that says "up to date" afterwards, the place must
// restore its state.
func TestPlaceChanges(t *testing.T) {
	type objects = map[string][]byte
	changes := map[string]func(now, copied, otherChain objects) objects{
		"emptied":           func(_, _, _ objects) objects { return objects{} },
		"an older copy":     func(_, copied, _ objects) objects { return copied },
		"with another base": func(_, _, otherChain objects) objects { return otherChain },
		"the oldest removed": func(now, copied, _ objects) objects {
			maps.DeleteFunc(now, func(name string, _ []byte) bool { return copied[name] != nil })
			return now
		},
	}
	for name, change := range changes {
		for _, idle := range []bool{true, false} {
			if name == "the oldest removed" && !idle {
				continue // that is for the looks to find
			}
			t.Run(fmt.Sprint(name, ", idle ", idle), func(t *testing.T) {
				c := newTestCluster(t, 1)
				m := c.members[0]
				c.put("a", "1")
				c.ship()
				otherChain := c.place.objects
				c.place.objects = objects{}
				c.put("a", "2")
				m.restart()
				c.ship()
				copied := maps.Clone(c.place.objects)
				c.put("a", "3")
				c.ship()
				c.place.objects = change(c.place.objects, copied, otherChain)
				if idle {
					c.rest()
				} else {
					c.put("a", "4")
					m.lookedAt = c.now
					c.ship()
				}
				if st := m.State(); st.LagMs != 0 {
					t.Fatalf("got %+v, want no lag", st)
				}
				c.wantRestore(Target{}, c.state())
			})
		}
	}
}

func TestDiskIsExchangedDuringAWrite(t *testing.T) {
	c := newTestCluster(t, 1)
	c.ship()
	c.put("a", "1")
	c.place.onWrite = func(_ string, data []byte) ([]byte, error) {
		clear(c.place.objects)
		c.place.onWrite = nil
		return data, nil
	}
	if err, st := c.members[0].shipAll(), c.members[0].State(); err == nil || st.LagMs == 0 {
		t.Errorf("got %v and %+v, want an error and a lag", err, st)
	}
	c.ship()
	c.wantRestore(Target{}, c.state())
}

func TestEmptiedPlaceThatRefusesWritesIsNotUpToDate(t *testing.T) {
	c := newTestCluster(t, 1)
	c.put("a", "1")
	c.ship()
	clear(c.place.objects)
	c.place.onWrite = func(string, []byte) ([]byte, error) { return nil, errPlace }
	c.now = c.now.Add(time.Minute)
	err := c.members[0].shipAll()
	if st := c.members[0].State(); err == nil || st.LagMs == 0 || st.Revision != 0 || st.CheckedAtMs != 0 {
		t.Errorf("got %v and %+v, want an error, a lag, no revision and no check", err, st)
	}
}

func TestMemberWithAnotherDiskDoesNotTakeOver(t *testing.T) {
	c := newTestCluster(t, 2)
	c.put("a", "1")
	c.ship()
	other, own := c.members[1], &memoryPlace{objects: map[string][]byte{}}
	other.cfg.Place, other.shippedByOthers = own, c.state().rev
	if err := other.shipAll(); err == nil || !strings.Contains(err.Error(), "same disk") || len(own.objects) > 0 {
		t.Errorf("got %v and %d objects, want a refusal", err, len(own.objects))
	}
	other.shippedByOthers = 0 // the first member has died
	check(t, other.shipAll())
}

func TestNewClusterWarnsOfAnotherBackup(t *testing.T) {
	for _, isNew := range []bool{true, false} {
		old, c := newTestCluster(t, 1), newTestCluster(t, 1)
		old.members[0].cfg.IsNew = true
		old.ship()
		m := c.members[0]
		m.cfg.Place, m.cfg.IsNew, m.cfg.Cluster = old.place, isNew, func() uint64 { return 0xdef }
		c.ship()
		got := m.State().Warning
		if strings.Contains(got, "backup of cluster abc") != isNew || old.members[0].State().Warning != "" {
			t.Errorf("new %v: got the warnings %q and %q", isNew, got, old.members[0].State().Warning)
		}
	}
}

// TestBackupStaysOnTheRealDisk has a second member whose folder of the same name is on its own card.
func TestBackupStaysOnTheRealDisk(t *testing.T) {
	c := newTestCluster(t, 2)
	c.ship()
	first, second := c.members[0], c.members[1]
	second.cfg.Place, second.cfg.FromCluster = &memoryPlace{objects: map[string][]byte{}}, true
	if err := second.shipAll(); err == nil || !strings.Contains(err.Error(), "does not have this cluster's backup") {
		t.Errorf("with the settings of the cluster: got %v, want a refusal", err)
	}
	for _, shipping := range []State{{FromCluster: true}, {OnDataDisk: true}} {
		shipping.Place, shipping.Shipping, shipping.Revision = c.place.String(), true, c.put("a", "1").rev
		first.cfg.Others = func(context.Context) map[uint64]State { return map[uint64]State{2: shipping} }
		first.choose(t.Context())
		check(t, first.attempt(t.Context(), first.lineWriter, 0))
		c.wantRestore(Target{}, c.state())
		first.stop()
	}
}

func TestLooksMissNoEndOfTheChain(t *testing.T) {
	for _, k := range []kind{kindBegin, kindBase, kindChanges} {
		c := newTestCluster(t, 1)
		c.put("a", "1")
		c.ship()
		c.put("a", "2")
		c.ship()
		delete(c.place.objects, c.place.names(k)[0])
		c.rest()
		c.wantRestore(Target{}, c.state())
	}
}

// TestUnreadablePlaceIsNotUpToDate moves a backup that was checked to cold storage, and back.
func TestUnreadablePlaceIsNotUpToDate(t *testing.T) {
	c := newTestCluster(t, 1)
	m := c.members[0]
	c.ship()
	m.cfg.Place = writeOnlyPlace{c.place}
	c.rest()
	c.put("a", "1")
	c.ship()
	if st := m.State(); st.LagMs == 0 || !strings.Contains(st.Warning, errPlace.Error()) {
		t.Errorf("got %+v, want a lag and the cause", st)
	}
	c.wantRestore(Target{}, c.state())
	m.cfg.Place = c.place
	c.rest()
	if st := m.State(); st.LagMs != 0 || st.Warning != "" {
		t.Errorf("afterwards: got %+v, want no lag and no warning", st)
	}
}

func TestDiskThatComesBackGetsTheNewFiles(t *testing.T) {
	c := newTestCluster(t, 1)
	for range 2 {
		c.now = c.now.Add(25 * time.Hour)
		c.put("a", "1")
		c.ship()
	}
	first := c.place.objects
	c.place.objects = map[string][]byte{}
	c.rest()
	c.members[0].files.forgotten.Store(false)
	c.place.objects = first
	c.rest()
	if !c.members[0].files.forgotten.Load() {
		t.Error("the member assumes that the first disk has its files")
	}
}

func TestWarningsEndWithTheirCause(t *testing.T) {
	old, c := newTestCluster(t, 1), newTestCluster(t, 1)
	old.ship()
	m := c.members[0]
	m.cfg.Place, m.cfg.IsNew, m.cfg.Cluster = old.place, true, func() uint64 { return 0xdef }
	c.ship()
	if m.State().Warning == "" {
		t.Fatal("no warning of the other cluster")
	}
	old.place.mu.Lock()
	isOld := func(name string, _ []byte) bool { return strings.HasPrefix(name, "cluster-abc") }
	maps.DeleteFunc(old.place.objects, isOld)
	old.place.mu.Unlock()
	m.mustList = true
	c.ship()
	if got := m.State().Warning; got != "" {
		t.Errorf("after the other backup was removed: got the warning %q", got)
	}
	m.warn(warnPruning, "old generations could not be removed")
	m.lineWriter.stop()
	if got := m.State().Warning; got != "" {
		t.Errorf("after the member has ceased to ship: got the warning %q", got)
	}
}

// TestErrorEndsAfterARepair has two members that fail at the same destination, of which only one ships afterwards.
func TestErrorEndsAfterARepair(t *testing.T) {
	c := newTestCluster(t, 2)
	leader, shipper := c.members[0], c.members[1]
	leader.cfg.Others = func(context.Context) map[uint64]State { return map[uint64]State{2: shipper.State()} }
	refuse := func(string, []byte) ([]byte, error) { return nil, errPlace }
	try := func(m *testMember) State {
		c.now = c.now.Add(time.Minute)
		m.choose(t.Context())
		_ = m.attempt(t.Context(), m.lineWriter, 0) // the state has the error
		return m.State()
	}

	c.place.onWrite = refuse
	if first, second := try(shipper), try(leader); first.Error == "" || second.Error == "" {
		t.Fatalf("got %+v and %+v, want two errors", first, second)
	}

	c.place.onWrite = nil
	check(t, shipper.shipAll())
	try(shipper)
	for what, own := range map[string]*memoryPlace{
		"another disk":      {objects: map[string][]byte{}},
		"a read-only mount": {objects: c.place.objects, onWrite: refuse},
	} {
		leader.cfg.Place = own
		if st := try(leader); st.Error == "" {
			t.Errorf("with %s: the error has ended", what)
		}
	}

	leader.cfg.Place = c.place
	if st := try(leader); st.Error != "" {
		t.Errorf("after the repair: got the error %q", st.Error)
	}

	leader.noteFailure(errPlace) // as if it had tried to take over
	if st := try(leader); st.Error == "" {
		t.Error("a probe ends an error that has come back after a probe")
	}
}
