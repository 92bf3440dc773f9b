package report

import (
	"testing"

	"limpet/internal/finding"
	"limpet/internal/protocol"
)

func TestAssessReader(t *testing.T) {
	healthy := finding.List{finding.WritesWork.New("It works.")}
	for _, c := range []struct {
		member   MemberReport
		findings finding.List
		want     string
	}{
		{MemberReport{Version: "v0.12.0", Protocol: protocol.Own}, healthy, "The cluster is healthy"},
		{MemberReport{Version: "v0.11.0"}, healthy, "The cluster is healthy"},
		{MemberReport{}, healthy, "The cluster is healthy"},
		{MemberReport{Version: "v0.10.0"}, healthy, "The cluster works, but needs attention"},
		{MemberReport{Version: "dev"}, nil, "The cluster needs attention, and may not work"},
	} {
		c.member.ID = "a"
		r := &Report{Member: "a", Members: []MemberReport{c.member}, Findings: c.findings}
		r.AssessReader("v0.12.0")
		if got := r.Findings.Verdict(); got != c.want {
			t.Errorf("a member of %q: got %q, want %q", c.member.Version, got, c.want)
		}
		if len(r.Findings) > len(c.findings) && finding.WritesWork.Matches(r.Findings[0]) {
			t.Errorf("a member of %q: the warning is not the first of %v", c.member.Version, r.Findings)
		}
	}
}
