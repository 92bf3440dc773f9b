package report

import (
	"cmp"
	"slices"

	"limpet/internal/finding"
	"limpet/internal/protocol"
)

// AssessReader adds a warning if the member that has made the report cannot work with the program that reads it, which
// has this version. The findings may then be incomplete, and a restart with that program may cut the member off.
func (r *Report) AssessReader(version string) {
	i := slices.IndexFunc(r.Members, func(m MemberReport) bool { return m.ID == r.Member })
	if i < 0 {
		return
	}
	m := r.Members[i]
	reader := protocol.Member{Version: version, Protocol: protocol.Own}
	if protocol.Check(reader, protocol.Member{Version: m.Version, Protocol: m.Protocol}) == nil {
		return
	}

	kind := finding.VersionsDiffer.At(finding.Warning)
	if len(r.Findings) == 0 { // the member has judged nothing
		kind = finding.WritesUnknown
	}
	text := m.label() + " runs limpet " + cmp.Or(m.Version, "of another release") + ", which does not mix with this " +
		"program, " + version + ". So this report may be incomplete."
	r.add(kind.Advise("Before you restart a member, read:").Run(upgradeSteps).About(m.label(), text))
	r.Findings.Sort()
}
