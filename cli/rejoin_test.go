package cli

import (
	"testing"

	"limpet/internal/site"
)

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
