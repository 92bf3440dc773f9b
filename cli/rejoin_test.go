package cli

import (
	"strings"
	"testing"

	"limpet/internal/site"
)

// TestRunningMemberIsToldHowToRejoinItsOwnCluster has a leader whose old card does not know this member.
func TestRunningMemberIsToldHowToRejoinItsOwnCluster(t *testing.T) {
	const advice = "stop it, and repeat the command"
	others := site.Peers("").With("m1", "10.0.0.1:2380")
	for name, c := range map[string]struct {
		own       site.Cluster
		isAdvised bool
	}{
		"another member leads": {site.Cluster{ID: 1, HasLeader: true, Members: others}, true},
		"no member leads":      {site.Cluster{ID: 1, Members: others}, false},
		"a sole member":        {site.Cluster{ID: 1, HasLeader: true}, false},
	} {
		for _, wanted := range []string{"", "1"} {
			_, err := chooseTarget(&site.Sight{Own: c.own}, wanted, true)
			if err == nil || strings.Contains(err.Error(), advice) != c.isAdvised {
				t.Errorf("%s, --cluster %q: got %v, want an error; with the advice: %t", name, wanted, err, c.isAdvised)
			}
		}
	}
}

// TestRejoinPlanNamesOnlyKnownRevisions has a stopped member, whose own revision no look can tell.
func TestRejoinPlanNamesOnlyKnownRevisions(t *testing.T) {
	others := site.Cluster{ID: 1, Revision: 2, Members: site.Peers("").With("m1", "10.0.0.1:2380")}
	got := rejoinPlan(&others, &others, false)
	if strings.Contains(got, "revision") || !strings.Contains(got, "only this one has the newest writes") {
		t.Errorf("stopped: got %q, want a warning, and no revision", got)
	}

	got = rejoinPlan(&site.Cluster{ID: 1, Revision: 3}, &others, true)
	if want := "This member is at revision 3, and the other at 2."; !strings.HasSuffix(got, want) {
		t.Errorf("running: got %q, want it to end in %q", got, want)
	}
}

func TestChooseTarget(t *testing.T) {
	own, serves := site.Cluster{ID: 1, HasLeader: true}, site.Cluster{ID: 0xa, HasLeader: true}
	third, stuck := site.Cluster{ID: 0xb, HasLeader: true}, site.Cluster{ID: 0xc}
	waits := site.Cluster{ID: 0xd, State: site.State{YieldsTo: 1}}
	for name, c := range map[string]struct {
		others  []site.Cluster
		wanted  string
		stopped bool
		want    site.ID // 0: an error
	}{
		"no other cluster":            {},
		"own cluster, named":          {others: []site.Cluster{serves}, wanted: "1"},
		"the other one":               {others: []site.Cluster{serves, stuck, waits}, want: 0xa},
		"two others":                  {others: []site.Cluster{serves, third}},
		"one of two":                  {others: []site.Cluster{serves, third}, wanted: "B", want: 0xb},
		"one without a leader":        {others: []site.Cluster{stuck}, wanted: "c"},
		"one that waits":              {others: []site.Cluster{waits}},
		"one that waits, named":       {others: []site.Cluster{waits}, wanted: "d", want: 0xd},
		"no ID":                       {others: []site.Cluster{serves}, wanted: "board1"},
		"stopped":                     {stopped: true, want: 1},
		"stopped, beside a successor": {others: []site.Cluster{serves}, stopped: true, want: 0xa},
		"stopped, own cluster named":  {others: []site.Cluster{serves}, stopped: true, wanted: "1", want: 1},
	} {
		got, err := chooseTarget(&site.Sight{Own: own, Others: c.others}, c.wanted, !c.stopped)
		if got.ID != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got cluster %s, %v, want %s", name, got.ID, err, c.want)
		}
	}
}
