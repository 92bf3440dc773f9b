package report

import "testing"

func TestOlderMembers(t *testing.T) {
	withKey := map[string]string{"backup-public-key": "(none)"}
	open, closed := []string{"http://localhost:2379"}, []string{"https://127.0.0.1:2379"}
	for name, c := range map[string]struct {
		own   Health
		other MemberReport
		want  string
	}{
		"its own backup": {
			Health{SharesBackup: true}, MemberReport{Health: &Health{}, Backup: &BackupReport{}}, "settings-differ",
		},
		"nothing is shared": {Health{}, MemberReport{Health: &Health{}, Backup: &BackupReport{}}, ""},
		"it follows": {
			Health{SharesBackup: true}, MemberReport{Health: &Health{}, Backup: &BackupReport{FromCluster: true}}, "",
		},
		"it reports its key": {
			Health{SharesBackup: true}, MemberReport{Health: &Health{Settings: withKey}, Backup: &BackupReport{}}, "",
		},
		"an open port": {
			Health{HasK3sFlag: true}, MemberReport{Health: &Health{}, ClientURLs: open}, "kubernetes-open",
		},
		"a closed port": {Health{HasK3sFlag: true}, MemberReport{Health: &Health{}, ClientURLs: closed}, ""},
		"no k3s":        {Health{}, MemberReport{Health: &Health{}, ClientURLs: open}, ""},
		"it reports that users must log in": {
			Health{HasK3sFlag: true}, MemberReport{Health: &Health{ServesK3s: true}, ClientURLs: open}, "",
		},
	} {
		r, got := Report{Members: []MemberReport{{Health: &c.own}, c.other}}, ""
		r.assessOlder()
		for _, f := range r.Findings {
			got += f.ID
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
