package report

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"limpet/internal/finding"
)

// This file has the rules about the backup.

const (
	// lateBackupMs is by how much a backup may be further behind than its interval.
	lateBackupMs = 60_000
	// lateCheckMs is how long reading a backup back may take. It is due once in a generation.
	lateCheckMs = 3_600_000
)

func (r *Report) assessBackup() {
	best := r.ShippingMember()
	switch {
	case len(r.Members) == 0, best == nil && r.isDeclaredRehearsal:
		return
	case best == nil && r.Backup == nil:
		r.addNoBackup()
		return
	case r.noMemberShips():
		r.add(finding.BackupStopped.New("The continuous backup has stopped: no member can upload it."))
	}
	if best == nil {
		return
	}
	r.assessShippers(best.Backup)
	b := best.Backup
	if b.LagMs > b.IntervalMs+lateBackupMs {
		r.add(finding.BackupLate.New("The backup lacks the changes of the last " + durationText(b.LagMs) + "."))
	}
	if age := time.Now().UnixMilli() - b.CheckedAtMs; b.CheckedAtMs > 0 && age > 2*b.GenerationMs+lateCheckMs {
		r.add(finding.BackupUnproven.New("The backup was last verified " + durationText(age) + " ago."))
	}
	encryption := ""
	if b.OldestIsPlain {
		r.add(finding.BackupPartlyPlain.New("New changes are encrypted, but anyone who can read the backup " +
			"can still restore its older data, including Secrets."))
	} else if r.Backup != nil && r.Backup.PublicKey != "" {
		encryption = " It is encrypted."
	} else if r.Backup != nil {
		text := "The backup is not encrypted. Anyone who can read it can read all keys, including Secrets."
		r.add(finding.BackupUnencrypted.New(text))
	}
	if !r.hasWarning(finding.Backup) {
		text := "The backup in " + b.Place + " is " + best.BackupState() + ". It was " + best.BackupCheck() + "." +
			encryption
		r.add(finding.BackupCurrent.New(text))
	}
}

// assessShippers says which members could not ship to the place of the cluster's backup.
func (r *Report) assessShippers(cluster *BackupReport) {
	for _, m := range r.boards() {
		b := m.Backup
		switch {
		case !m.Answers:
		case b == nil || !b.hasPlaceOf(cluster):
			r.add(finding.BackupDiffers.About(m.Name, m.Name+" cannot take over the backup."))
		case b.FromCluster && b.Error+b.Warning != "" && cluster.Shipping && cluster != b:
			text := m.Name + " could not write the backup: " + cmp.Or(b.Error, b.Warning)
			kind := finding.BackupError.Advise("If that machine reaches the destination, give its service access:")
			if strings.HasPrefix(b.Place, "/") && !strings.Contains(text, "permission denied") {
				kind = kind.Advise(finding.SameBackupDisk + " " + kind.Remedy)
			}
			r.add(kind.Run(finding.EnableBackup(b.FullPlace)).About(m.Name, r.sentence(text)))
		case b.Error != "":
			r.add(finding.BackupError.About(m.Name, r.sentence(m.Name+" could not write the backup: "+b.Error)))
		case b.Warning != "":
			r.add(finding.BackupWarning.About(m.Name, r.sentence("on "+m.Name+": "+b.Warning)))
		}
		if loss := m.backupLoss(); loss != "" {
			r.add(finding.BackupLost.About(m.Name, r.sentence(loss)))
		}
		if b != nil && b.OnDataDisk {
			text := "The backup of " + m.Name + " is on the same disk as the data, and would be lost with it."
			r.add(finding.BackupOnDataDisk.Advise("Mount another disk at "+b.Place+", and check:").About(m.Name, text))
		}
	}
}

// addNoBackup is a warning if the data is on one disk only.
func (r *Report) addNoBackup() {
	text := "There is no continuous backup, so data that is deleted by mistake is lost at the next compaction."
	f := finding.NoBackup.New(text)
	boards := r.boards()
	mayHaveCopy := func(m MemberReport) bool { return m.Health == nil || m.Health.SnapshotsElsewhere }
	if len(boards) == 1 && !slices.ContainsFunc(boards, mayHaveCopy) {
		f.Level, f.Text = finding.Warning, "There is no backup on another disk. If this disk dies, all data is lost."
	}
	r.add(f)
}
