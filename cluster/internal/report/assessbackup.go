package report

import (
	"slices"
	"time"

	"limpet/internal/finding"
)

// This file has the rules about the backup.

const (
	backupCommand = "limpet backup status"
	// lateBackupMs is by how much a backup may be further behind than its interval.
	lateBackupMs = 60_000
	// lateCheckMs is how long reading a backup back may take. It is due once in a generation.
	lateCheckMs = 3_600_000
)

func (r *Report) assessBackup() {
	best := r.ShippingMember()
	switch {
	case len(r.Members) == 0:
		return
	case best == nil && r.Backup == nil:
		r.addNoBackup()
		return
	case r.noMemberShips():
		r.addBackupWarning("backup-stopped", "", "The continuous backup has stopped: no member can ship it.",
			"Check its place, and the line to it:")
	}
	if best == nil {
		return
	}
	r.assessShippers(best.Backup)
	b := best.Backup
	if b.LagMs > b.IntervalMs+lateBackupMs {
		r.addBackupWarning("backup-late", "", "The backup lacks the changes of the last "+durationText(b.LagMs)+".",
			"Check its place, and the line to it:")
	}
	if age := time.Now().UnixMilli() - b.CheckedAtMs; b.CheckedAtMs > 0 && age > 2*b.GenerationMs+lateCheckMs {
		r.add(finding.Finding{
			ID: "backup-unproven", Topic: finding.Backup, Level: finding.Warning,
			Text:   "The backup was last read back " + durationText(age) + " ago.",
			Remedy: "Find out whether it still restores:", Command: "limpet backup verify",
		})
	}
	encryption := ""
	if r.Backup != nil && r.Backup.PublicKey != "" {
		encryption = " It is encrypted."
	} else if r.Backup != nil {
		r.add(finding.Finding{
			ID: "backup-unencrypted", Topic: finding.Backup, Level: finding.Note,
			Text:   "The backup is not encrypted. Whoever can read its place can read all keys, and so all Secrets.",
			Remedy: "Make a key for --backup-public-key:", Command: "limpet backup key --help",
		})
	}
	if !r.hasWarning(finding.Backup) {
		r.add(finding.Finding{
			ID: "backup-current", Topic: finding.Backup, Level: finding.OK,
			Text: "The backup in " + b.Place + " is " + best.BackupState() + ". It was " + best.BackupCheck() + "." +
				encryption,
		})
	}
}

func (r *Report) addBackupWarning(id, member, text, remedy string) {
	r.add(finding.Finding{
		ID: id, Topic: finding.Backup, Level: finding.Warning, Member: member,
		Text: text, Remedy: remedy, Command: backupCommand,
	})
}

// assessShippers says which members could not ship to the place of the cluster's backup.
func (r *Report) assessShippers(cluster *BackupReport) {
	for _, m := range r.boards() {
		b := m.Backup
		switch {
		case !m.Answers:
		case b == nil || !b.hasPlaceOf(cluster):
			r.addBackupWarning("backup-differs", m.Name, m.Name+" cannot take over the backup.",
				"Give it the same --backup as the others, which this shows:")
		case b.Error != "":
			r.addBackupWarning("backup-error", m.Name, r.sentence(m.Name+" could not write the backup: "+b.Error),
				"Check the place from that board:")
		case b.Warning != "":
			r.addBackupWarning("backup-warning", m.Name, r.sentence("on "+m.Name+": "+b.Warning),
				"This shows what the place has:")
		}
		if b != nil && b.OnDataDisk {
			r.addBackupWarning("backup-on-data-disk", m.Name,
				"The backup of "+m.Name+" is on the same disk as the data, and would be lost with it.",
				"Mount another disk at "+b.Place+", and check:")
		}
	}
}

// addNoBackup is a warning if the data is on one disk only.
func (r *Report) addNoBackup() {
	f := finding.Finding{
		ID: "no-backup", Topic: finding.Backup, Level: finding.Note,
		Text: "There is no continuous backup, so what is deleted by mistake is lost after the next compaction.",
		Remedy: "Give the members a folder on another disk, or a bucket, as --backup PLACE; " +
			"see limpet help backup.",
	}
	boards := r.boards()
	mayHaveCopy := func(m MemberReport) bool { return m.Health == nil || m.Health.SnapshotsElsewhere }
	if len(boards) == 1 && !slices.ContainsFunc(boards, mayHaveCopy) {
		f.Level, f.Text = finding.Warning, "There is no backup on another disk. If this disk dies, all data is lost."
	}
	r.add(f)
}
