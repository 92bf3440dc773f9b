package doctor

import (
	"slices"

	"limpet/backup"
	"limpet/internal/finding"
)

// checkBackupPlace asks the place for the base and the newest segment. An idle member does that only every few minutes.
func (e *examination) checkBackupPlace() {
	shipper := e.report.ShippingMember()
	if shipper == nil || !slices.ContainsFunc(e.findings, finding.BackupCurrent.Matches) {
		return
	}
	b, store, ownPlace := shipper.Backup, backup.S3{}, ""
	if e.config != nil && e.configErr == nil {
		store = e.config.Snapshots.S3
		ownPlace = backup.FullPlace(e.config.Backup.Place, store)
	}
	lacksKeys := backup.IsBucket(ownPlace) && store.AccessKey+store.CredentialsFile == ""
	if ownPlace != b.FullPlace || lacksKeys || b.HeadObject == "" {
		e.add(finding.BackupUnproven.At(finding.Note).Unknown(), "The place of the backup was not checked from here.")
		return
	}
	ctx, cancel := e.withTimeout("reading the place of the backup")
	defer cancel()
	place, err := backup.OpenObjects(ownPlace, store)
	if err == nil {
		defer place.Close()
	}
	for _, name := range []string{b.HeadObject, b.BaseObject} {
		if err == nil && name != "" {
			_, err = place.Read(ctx, name, 1)
		}
	}
	if err == nil {
		return
	}
	kind := finding.BackupError
	if ctx.Err() != nil {
		kind = kind.Unknown()
	}
	e.findings = slices.DeleteFunc(e.findings, finding.BackupCurrent.Matches)
	e.add(kind, finding.Sentence("The place does not confirm the backup: "+err.Error()))
}
