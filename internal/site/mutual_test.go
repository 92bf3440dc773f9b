package site

import "testing"

// TestMutualYield has an old cluster that got a leader just as it yielded to a new one, which then yielded, too.
func TestMutualYield(t *testing.T) {
	old := Cluster{ID: 1, State: State{YieldsTo: 2}}
	restored := Cluster{ID: 2, HasClaimed: true, State: State{Origin: Origin{From: 1}, IsNew: true, YieldsTo: 1}}
	served, refused, kept := restored, restored, restored
	served.IsNew = false
	refused.HasClaimed = false
	kept.Overruled = withWords("", old.ID.String())

	for name, c := range map[string]struct {
		own, other Cluster
		want       Verdict
	}{
		"the old one":                        {old, restored, Proceed},
		"the new one":                        {restored, old, Yield},
		"the old one, if the new one served": {old, served, Yield},
		"the old one, if another member may have served": {old, refused, Yield},
		"the old one, if the owner keeps the new one":    {old, kept, Yield},
	} {
		sight := Sight{Own: c.own, Others: []Cluster{c.other}}
		if got, _ := sight.Decide(); got != c.want {
			t.Errorf("%s: got the verdict %d, want %d", name, got, c.want)
		}
	}
}
