package report

import (
	"fmt"
	"slices"
	"time"

	"limpet/internal/plural"
	"limpet/raftfsm"
)

// This file has the words in which limpet status and the console show a Report.

// stuckLagMillis is the time in milliseconds after which a member whose lag does not shrink is reported.
const stuckLagMillis = 60_000

// The results of MemberReport.State.
const (
	StateOK        = "ok"
	StateAway      = "away"
	StateDiskError = "disk error"
	StateStalled   = "stalled"
	StateDamaged   = "damaged"
	StateSlowDisk  = "slow disk"
	StateStuck     = "not catching up"
	stateReceiving = "catching up"
	stateWaiting   = "waiting"
)

// State returns the worst that is known of the member.
func (m *MemberReport) State() string {
	switch {
	case !m.Answers:
		return StateAway
	case m.Transfer != nil && m.Transfer.Error == "":
		return stateReceiving
	case m.DiskError != "":
		return StateDiskError
	case m.StalledMs > 0:
		return StateStalled
	case m.waitsForAuth():
		return stateWaiting
	case m.Damage != nil && len(m.Damage.Files) > 0:
		return StateDamaged
	case m.SyncMicro >= raftfsm.SlowSync.Microseconds():
		return StateSlowDisk
	case m.StuckMs >= stuckLagMillis, m.Transfer != nil:
		return StateStuck
	}
	return StateOK
}

// ShippingMember returns the member that knows best how far the backup is; nil if none has one.
func (r *Report) ShippingMember() (best *MemberReport) {
	for i, m := range r.Members {
		switch b := m.Backup; {
		case b == nil:
		case best == nil, b.Shipping && !best.Backup.Shipping, b.Shipping == best.Backup.Shipping && b.LagMs < best.Backup.LagMs:
			best = &r.Members[i]
		}
	}
	return best
}

// BackupState returns how far the backup of the member is. It must have one.
func (m *MemberReport) BackupState() string {
	b := m.Backup
	state := fmt.Sprintf("%v and %s behind",
		(time.Duration(b.LagMs) * time.Millisecond).Round(100*time.Millisecond),
		plural.Count(b.LagRevisions, "revision"))
	switch {
	case b.LagMs == 0:
		state = "up to date"
	case b.Revision == 0:
		state = "not known to be complete"
	}
	if b.Shipping {
		state += ", uploaded by " + m.Name
	}
	if b.Shipping && b.OnDataDisk {
		state += " to its own data disk"
	}
	if b.SendsBase {
		state += "; a new full backup is being uploaded"
	}
	return state
}

// BackupCheck returns when the backup of the member was last read back. It must have one.
func (m *MemberReport) BackupCheck() string {
	if m.Backup.CheckedAtMs == 0 {
		return "not verified yet"
	}
	return "verified at " + time.UnixMilli(m.Backup.CheckedAtMs).Format("2006-01-02 15:04:05 MST")
}

// backupLoss returns a line that says when the member found its backup gone, or "" if it has not.
func (m *MemberReport) backupLoss() string {
	if m.Backup == nil || m.Backup.LostAtMs == 0 {
		return ""
	}
	at := time.UnixMilli(m.Backup.LostAtMs).Format("2006-01-02 15:04:05 MST")
	return m.Name + " found no usable backup in " + m.Backup.Place + " at " + at +
		", so all earlier restore points are gone"
}

// noMemberShips reports whether the cluster has a backup, and all members that answer fail to ship it.
func (r *Report) noMemberShips() bool {
	mayShip := func(m MemberReport) bool { return m.Backup != nil && m.Backup.Error == "" }
	hasBackup := r.Backup != nil || r.ShippingMember() != nil
	return hasBackup && !slices.ContainsFunc(r.Members, mayShip)
}

// BackupWarnings returns what is wrong with the continuous backup, if there is one.
func (r *Report) BackupWarnings() (out []string) {
	if r.noMemberShips() {
		out = append(out, "the continuous backup has stopped: no member can upload it")
	}
	best := r.ShippingMember()
	for _, m := range r.Members {
		switch {
		case best == nil, !m.Answers, m.IsWitness():
		case m.Backup == nil || !m.Backup.hasPlaceOf(best.Backup):
			out = append(out, m.Name+" cannot take over this backup: give it the same --backup")
		case m.Backup.Error != "":
			out = append(out, m.Name+" could not write the backup: "+m.Backup.Error)
		case m.Backup.Warning != "":
			out = append(out, m.Name+": "+m.Backup.Warning)
		}
		if loss := m.backupLoss(); loss != "" {
			out = append(out, loss)
		}
	}
	return out
}
