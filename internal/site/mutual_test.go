package site

import "testing"

// TestMutualYield has an old cluster that got a leader just as it yielded to a new one, which then yielded, too.
func TestMutualYield(t *testing.T) {
	old := Cluster{ID: 1, State: State{YieldsTo: 2}}
	restored := Cluster{ID: 2, State: State{Origin: Origin{From: 1}, IsNew: true, YieldsTo: 1}}
	served := restored
	served.IsNew = false

	for name, c := range map[string]struct {
		own, other Cluster
		want       Verdict
	}{
		"the old one":                        {old, restored, Proceed},
		"the new one":                        {restored, old, Yield},
		"the old one, if the new one served": {old, served, Yield},
	} {
		sight := Sight{Own: c.own, Others: []Cluster{c.other}}
		if got, _ := sight.Decide(); got != c.want {
			t.Errorf("%s: got the verdict %d, want %d", name, got, c.want)
		}
	}
}
