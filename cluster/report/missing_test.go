package report

import (
	"strings"
	"testing"

	"limpet/internal/finding"
)

func TestMissing(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Report)
		want   string
	}{
		"complete":  {func(*Report) {}, ""},
		"slow disk": {func(r *Report) { r.Members[1].SyncMicro = 9e6 }, ""},
		"learner":   {func(r *Report) { r.Members[2].Role = "learner" }, ""},
		"joining":   {func(r *Report) { r.Members[2].Role = "joining" }, "c has no vote yet."},
		"away":      {func(r *Report) { r.Members[2].Answers = false }, "c does not answer."},
		"bad disk":  {func(r *Report) { r.Members[2].DiskError = "EIO" }, `c has the state "disk error".`},
		"no leader": {func(r *Report) { r.Leader = "" }, "a has no leader"},
		"no write":  {func(r *Report) { r.TestWrite = WriteMissing }, "was not committed"},
		"alarm":     {func(r *Report) { r.Alarms = []AlarmReport{{"b", "NOSPACE"}} }, "Alarm NOSPACE"},
		"a learner that has joined by itself": {
			func(r *Report) { r.Members[2].Role, r.Members[2].AutoPromote = "learner", true },
			"c has no vote yet.",
		},
		"no witness": {
			func(r *Report) { r.Warn(finding.WitnessMissing, "the expected witness has not joined") },
			"witness has not joined",
		},
		"a witness is no node": {
			func(r *Report) { r.Members[2].Role, r.Members[1].Health = RoleWitness, &Health{ExpectedBoards: 3} },
			"--bootstrap-expect is 3, but the cluster has 2 voting nodes.",
		},
	} {
		r := &Report{Member: "a", Name: "a", Cluster: "1", Leader: "a", Members: []MemberReport{
			{ID: "a", Name: "a", Role: "leader", Answers: true},
			{ID: "b", Name: "b", Role: "voter", Answers: true},
			{ID: "c", Name: "c", Role: "voter", Answers: true},
		}}
		tc.change(r)
		r.assess()

		got := strings.Join(r.Missing(), " ")
		if !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
