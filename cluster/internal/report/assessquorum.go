package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"limpet/internal/finding"
)

// This file has the rules about the leader, the voters and the alarms.

const (
	InviteCommand = "limpet witness invite --help"
	// pairWarning is the line in Report.Warnings for two boards without a witness.
	pairWarning = "a cluster of two stops if either is lost: add a board, or see " + InviteCommand
)

// AlarmReport is an alarm that a member has raised.
type AlarmReport struct {
	Member string `json:"member"` // its ID
	Type   string `json:"type"`   // NOSPACE or CORRUPT
}

// cannotWrite reports whether the member answers, but its disk takes no writes.
func (m *MemberReport) cannotWrite() bool { return m.DiskError != "" || m.StalledMs > 0 }

// votersWhere returns the names of the voters for which is returns true.
func (r *Report) votersWhere(is func(*MemberReport) bool) (names []string) {
	for i := range r.Members {
		if m := &r.Members[i]; m.votes() && is(m) {
			names = append(names, m.label())
		}
	}
	return names
}

// assessQuorum sets Spare, and says whether writes work now and after the next loss.
func (r *Report) assessQuorum() {
	voters := len(r.votersWhere((*MemberReport).votes))
	tolerated := (voters - 1) / 2
	lost := r.votersWhere(func(m *MemberReport) bool { return !m.Answers || m.cannotWrite() })
	// A leader steps down without a majority, so members that were only too slow for this report do not stop writes.
	broken := r.votersWhere((*MemberReport).cannotWrite)
	f := finding.Finding{Topic: finding.Quorum, Level: finding.Critical}
	switch {
	case r.Cluster == "":
		r.addNoCluster()
	case r.Leader == "":
		r.addNoLeader(voters, lost)
	case len(broken) > 0 && len(lost) > tolerated:
		f.ID = "no-writable-disks"
		f.Text = "Nothing can be written: too few voters work without " + strings.Join(lost, " and ") + "."
		f.Remedy = "Mend what the findings about these members say."
		r.add(f)
	default:
		r.Spare = max(tolerated-len(lost), 0)
		r.assessNextLoss(voters, lost)
	}
	if r.Leader != "" && r.Waiting != "" {
		r.addLine("waiting", finding.Members, r.Name+" waits "+r.Waiting)
	}
}

func (r *Report) addNoCluster() {
	f := finding.Finding{
		ID: "no-cluster", Topic: finding.Quorum, Level: finding.Critical, Member: r.Name,
		Text:   r.Name + " is in no cluster yet, so nothing can be written." + r.waitingText(),
		Remedy: "Start the other members with the same token, and let them reach each other.",
	}
	if r.CanFormEarly {
		f.Remedy += " To start the cluster without the missing ones:"
		f.Command = "limpet member found"
	}
	r.add(f)
}

func (r *Report) waitingText() string {
	if r.Waiting == "" {
		return ""
	}
	return " " + finding.Sentence("it waits "+r.Waiting)
}

func (r *Report) addNoLeader(voters int, lost []string) {
	f := finding.Finding{
		ID: "no-leader", Topic: finding.Quorum, Level: finding.Critical,
		Text:   r.Name + " has no leader, so nothing can be written.",
		Remedy: "A start or an election takes seconds. If this lasts, look at the other members.",
	}
	if needed := voters/2 + 1; voters > 0 && voters-len(lost) < needed {
		f.Text += fmt.Sprintf(" It reaches %d of %d voters, and needs %d.", voters-len(lost), voters, needed)
		f.Remedy = "Bring back " + strings.Join(lost, " or ") + ". If the others work, only " + r.Name +
			" is cut off. Only if they are lost for good:"
		f.Command = "limpet recover --help"
	}
	f.Text += r.waitingText()
	r.add(f)
}

// assessNextLoss is for a cluster that takes writes.
func (r *Report) assessNextLoss(voters int, lost []string) {
	witness := slices.IndexFunc(r.Members, func(m MemberReport) bool { return m.Role == RoleWitness })
	overflowed := witness >= 0 && r.Members[witness].Witness != nil && r.Members[witness].Witness.Overflowed
	f := finding.Finding{ID: "next-loss", Topic: finding.Quorum, Level: finding.Warning}
	switch {
	case voters <= 1:
		f.ID, f.Level = "one-member", finding.Note
		f.Text = "The cluster has one voter, and stops when that board does."
		f.Remedy = "To survive the loss of a board, add two boards, or a board and a witness; " +
			"see limpet help clustering."
	case voters == 2 && witness >= 0:
		f.Text = "One board holds the only complete copy of the data, and the next loss stops the cluster."
		f.Remedy = "Add a second board."
	case voters == 2:
		f.Text = "A cluster of two stops if either is lost."
		f.Remedy, f.Command = "Add a third board, or a witness on a NAS or a router:", InviteCommand
	case r.Spare == 0:
		f.Text = "Without " + strings.Join(lost, " and ") + ", the next loss stops the cluster."
		f.Remedy = "Do not restart or upgrade another member until all work again."
	case r.Spare == 1:
		f.ID, f.Level, f.Text = "survives-loss", finding.OK, "The cluster survives the loss of any one member."
	default:
		f.ID, f.Level = "survives-loss", finding.OK
		f.Text = fmt.Sprintf("The cluster survives the loss of any %d members.", r.Spare)
	}
	if overflowed {
		r.Spare = 0
		r.add(finding.Finding{
			ID: "witness-overflow", Topic: finding.Quorum, Level: finding.Warning, Member: r.Members[witness].Name,
			Text: "The witness has dropped entries that a board lacks, so only the boards that are up to date " +
				"hold a complete copy of the data.",
			Remedy: "Bring that board back, and let it catch up.",
		})
	}
	if !overflowed || f.Level != finding.OK {
		r.add(f)
	}
	if witness >= 0 && len(lost) == 0 && voters > 2 && voters%2 == 0 {
		r.add(finding.Finding{
			ID: "needless-witness", Topic: finding.Quorum, Level: finding.Note,
			Text:   fmt.Sprintf("%d boards survive as many losses without a witness.", voters-1),
			Remedy: "You can remove it:", Command: "limpet member remove " + r.Members[witness].ID,
		})
	}
}

// assessMember says what keeps a member from doing its part.
func (r *Report) assessMember(m *MemberReport) {
	name := m.label()
	f := finding.Finding{Topic: finding.Members, Level: finding.Warning, Member: name}
	switch {
	case m.Role == RoleNotStarted:
		f.ID, f.Text = "not-started", "Member "+name+" was added, but has never started."
		f.Remedy, f.Command = "Start it, or remove it:", "limpet member remove "+m.ID
	case !m.Answers:
		f.ID, f.Text = "member-away", name+" does not answer."
		if m.ContactMs >= time.Minute.Milliseconds() {
			f.Text = name + " has not answered for " + durationText(m.ContactMs) + "."
		}
		f.Remedy = "Check its power and its network, and run limpet doctor there."
		if r.Leader != "" { // else no member can be removed
			f.Remedy += " If it is gone for good, replace it, or:"
			f.Command = "limpet member remove " + m.ID
		}
	case m.DiskError != "":
		f.ID, f.Topic = "disk-error", finding.Disk
		f.Text = finding.Sentence(name+" cannot write to its disk: "+m.DiskError, name)
		f.Remedy, f.Command = "Free some space there, or replace its card. The kernel may say why:", kernelLogCommand
	case m.StalledMs > 0:
		f.ID, f.Topic = "disk-stalled", finding.Disk
		f.Text = "The disk of " + name + " has stalled for " + durationText(m.StalledMs) + "."
		f.Remedy, f.Command = "If that happens often, replace the card. The kernel may say why:", kernelLogCommand
	case m.StuckMs >= stuckLagMillis:
		f.ID, f.Text = "not-catching-up", name+" is not catching up: its line or its disk is slower than the writes."
		f.Remedy, f.Command = "Check both, or write less. This shows what is written:", "limpet wear"
	default:
		r.assessDiskSpeed(m)
	}
	if f.ID != "" {
		r.add(f)
	}
	if m.HasLostWrites && m.Health == nil { // else it has a finding with the details
		r.add(finding.Finding{
			ID: "lost-writes", Topic: finding.Disk, Level: finding.Warning, Member: name,
			Text:   "The cluster has lost acknowledged writes, which " + name + " still has.",
			Remedy: "This says where they are, when it is run there:", Command: "limpet status",
		})
	}
}

// durationText returns milliseconds for people, in one unit.
func durationText(ms int64) string {
	switch d := time.Duration(ms) * time.Millisecond; {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return fmt.Sprintf("%d s", ms/1000)
}

func (r *Report) assessAlarms() {
	for _, a := range r.Alarms {
		f := finding.Finding{Topic: finding.Disk, Level: finding.Critical}
		var health *Health
		name := "a member"
		if i := slices.IndexFunc(r.Members, func(m MemberReport) bool { return m.ID == a.Member }); i >= 0 {
			name, health = r.Members[i].label(), r.Members[i].Health
			f.Member = name
		}
		if a.Type == "CORRUPT" {
			f.ID, f.Text = "alarm-corrupt", "Alarm CORRUPT: the data of "+name+" differ, so writes are refused."
			f.Remedy = "Follow limpet help card-died/members-with-different-data. This names the members:"
			f.Command = "limpet etcdctl alarm list"
			r.add(f)
			continue
		}
		f.ID, f.Text = "alarm-nospace", "Alarm NOSPACE: only deletions are accepted, since "
		f.Command = "limpet etcdctl alarm disarm"
		switch {
		case health.hasFullDisk():
			f.Text += "the disk of " + name + " is nearly full."
			f.Remedy, f.Command = "Free some space there. The alarm then ends by itself.", ""
		case health != nil && health.isNearQuota():
			f.Text += "the database of " + name + " has reached its quota."
			f.Remedy = "Raise --quota-backend-bytes, or delete keys. " +
				"The command below removes all history, and ends the alarm. " +
				"In a cluster, also run limpet etcdctl defrag on each other board:"
			// The compaction fails if it has been made already.
			f.Command = fmt.Sprintf("limpet etcdctl compact --physical %d; limpet etcdctl defrag --cluster && %s",
				r.Revision, f.Command)
		default:
			f.Text += "the disk or the quota of " + name + " was full."
			f.Remedy = "If there is room now, end the alarm:"
		}
		r.add(f)
	}
}

// NeededWithoutRoom returns the IDs of the voters that are nearly full, cannot write or do not answer. It returns nil
// if the others are a quorum. isFull is about the member self, since an earlier release reports no disks.
func NeededWithoutRoom(reports []MemberReport, self string, isFull bool) (ids []string) {
	withRoom := 0
	for _, m := range reports {
		switch {
		case !m.votes():
		case m.ID == self && isFull, m.Health.hasFullDisk(), m.cannotWrite(), !m.Answers:
			ids = append(ids, m.ID)
		default:
			withRoom++
		}
	}
	if withRoom > len(ids) {
		return nil
	}
	return ids
}

// WarnOfLoss adds to r.Warnings what the next loss would do. assessNextLoss makes the findings for these lines.
// wantsWitness is true if a witness has joined, is joining or is expected.
func WarnOfLoss(r *Report, wantsWitness bool) {
	if !wantsWitness && len(r.Members) == 2 && r.Members[0].votes() && r.Members[1].votes() {
		r.Warnings = append(r.Warnings, pairWarning)
	}
	r.Warnings = append(r.Warnings, r.lossWarnings()...)
}

// lossWarnings says what the next loss would do to a cluster with a witness.
func (r *Report) lossWarnings() (out []string) {
	i := slices.IndexFunc(r.Members, func(m MemberReport) bool { return m.Role == RoleWitness })
	if i < 0 || r.Leader == "" {
		return nil
	}
	var away []string
	voters, leader := 0, ""
	for _, m := range r.Members {
		if m.ID == r.Leader {
			leader = m.Name
		}
		if !m.votes() {
			continue
		}
		if voters++; !m.Answers || m.DiskError != "" {
			away = append(away, m.Name)
		}
	}
	switch {
	case voters == 2:
		return []string{leader + " holds the only complete copy of the data, and the next loss stops the cluster: add a second board"}
	case len(away) == 0 && voters%2 == 0:
		out = append(out, fmt.Sprintf("%d boards survive as many losses without a witness: limpet member remove %s", voters-1, r.Members[i].Name))
	case len(away) > 0 && voters-len(away) == voters/2+1:
		out = append(out, fmt.Sprintf("without %s, the next loss stops the cluster", strings.Join(away, " and ")))
	}
	switch log := r.Members[i].Witness; {
	case log == nil || !log.Overflowed:
	case voters == 3:
		out = append(out, fmt.Sprintf("the disk of %s holds the only complete copy of the data: the witness has dropped entries that the other board lacks", leader))
	default:
		out = append(out, "only the boards that are up to date hold a complete copy of the data: the witness has dropped entries that the others lack")
	}
	return out
}
