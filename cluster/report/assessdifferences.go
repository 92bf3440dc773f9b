package report

import (
	"fmt"
	"maps"
	"slices"

	"limpet/internal/finding"
)

// This file has the rules that compare the boards with each other.

// maxClockOffsetMs is by how much clocks may differ. Agreement does not depend on them, but the times in history do.
const maxClockOffsetMs = 2000

func (r *Report) assessDifferences() {
	boards := r.boards()
	known := slices.DeleteFunc(slices.Clone(boards), func(m MemberReport) bool { return m.Health == nil })
	unwarned := r.assessOpenMembers(known)

	before := len(r.Findings)
	if differences := differenceText(boards, func(m MemberReport) string { return m.Version }); differences != "" {
		kind := finding.VersionsDiffer
		if slices.ContainsFunc(r.Members, func(m MemberReport) bool { return r.mismatchWith(&m) != "" }) {
			kind = kind.Advise("For the steps of the upgrade, run:").Run(upgradeSteps)
		}
		r.add(kind.New("The members run different versions: " + differences + "."))
	}
	if len(known) == 0 {
		return
	}
	r.assessClocks(known)
	flags := map[string]string{} // an older release reports fewer
	for _, m := range known {
		maps.Copy(flags, m.Health.Settings)
	}
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		compared := known
		if accessFlags.MatchString(flag) {
			compared = unwarned
		}
		differences := differenceText(compared, func(m MemberReport) string { return m.Health.Settings[flag] })
		if differences != "" {
			r.add(finding.SettingsDiffer.New("The members differ in --" + flag + ": " + differences +
				". The cluster's behaviour then depends on which member is the leader, or serves a request."))
		}
	}
	if differences := differenceText(unwarned, reachText); differences != "" && !r.servesK3s() {
		kind := finding.SettingsDiffer.At(finding.Note).Advise("Set --listen-client-urls and --advertise-client-urls.")
		r.add(kind.New("Remote clients cannot fail over to all members, which advertise " + differences + "."))
	}
	if len(r.Findings) == before && len(unwarned) == len(boards) && len(boards) > 1 {
		r.add(finding.MembersAlike.New("All nodes have the same time, limpet version and limpet settings."))
	}
	if voters, expected := r.countBoards(); expected > 1 && voters > expected {
		r.add(finding.MoreVoters.New(fmt.Sprintf("%d nodes vote, but --bootstrap-expect is %d.", voters, expected)))
	}
}

func reachText(m MemberReport) string {
	if slices.ContainsFunc(m.ClientURLs, isBeyondLoopback) {
		return "a network address"
	}
	return "only local addresses"
}

// differenceText returns the values with their members, such as "v1 on a and b, v2 on c"; empty if all values are the
// same. An empty value does not count.
func differenceText(members []MemberReport, valueOf func(MemberReport) string) string {
	names := map[string][]string{}
	for _, m := range members {
		if value := valueOf(m); value != "" {
			names[value] = append(names[value], m.label())
		}
	}
	return finding.Differences(names, ", ")
}

// assessClocks names the members whose clocks differ from the middle one. Of two clocks it trusts the later one, since
// a board without a clock of its own starts in the past.
func (r *Report) assessClocks(boards []MemberReport) {
	var offsets []int64
	for _, m := range boards {
		offsets = append(offsets, m.Health.ClockOffsetMs)
	}
	slices.Sort(offsets)
	middle := offsets[len(offsets)/2]
	for _, m := range boards {
		var state string
		switch offset := m.Health.ClockOffsetMs - middle; {
		case m.Health.ClockIsUnset:
			state = "has not been set"
		case offset > maxClockOffsetMs:
			state = "is " + durationText(offset) + " ahead of the others"
		case offset < -maxClockOffsetMs:
			state = "is " + durationText(-offset) + " behind the others"
		default:
			continue
		}
		text := "The clock of " + m.Name + " " + state + ", so times in history and in the backup are wrong."
		r.add(finding.ClockWrong.About(m.Name, text))
	}
}
