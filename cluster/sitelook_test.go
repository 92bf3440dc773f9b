package cluster

import (
	"path/filepath"
	"testing"

	"limpet/internal/site"
)

// TestAnyMemberMayHaveClaimed checks that the order of the answers does not hide a claim.
func TestAnyMemberMayHaveClaimed(t *testing.T) {
	roster := OpenRoster(filepath.Join(t.TempDir(), rosterName))
	check := &SiteCheck{self: &localMember{cfg: &Config{Roster: roster}}}

	for _, answers := range [][]bool{{true, false}, {false, true}} {
		var all []site.Cluster
		for _, hasClaimed := range answers {
			all = check.addMember(all, &Description{Site: site.Member{HasClaimed: hasClaimed}}, &Description{})
		}
		if !all[0].HasClaimed {
			t.Errorf("answers %v: the cluster has not claimed its turn", answers)
		}
	}
}
