package serverflags

import (
	"time"

	"limpet/server"
)

// RecoveryKeyVariable has the recovery key for --restore-if-empty. It has no flag, so that no configuration stores it.
const RecoveryKeyVariable = "LIMPET_RECOVERY_KEY"

// backupSettings returns the flags of the continuous backup.
func backupSettings() []Setting {
	type C = server.Config
	return []Setting{
		pathSetting("backup", categoryBackup, "ship all changes to this place: a folder on another disk, which must exist, or s3://bucket/folder with the keys of the --s3 flags; ?endpoint=HOST at its end can stand for --s3-endpoint", func(c *C) *string { return &c.Backup.Place }),
		durationSetting("backup-interval", categoryBackup, "a change is shipped within this time", func(c *C) *time.Duration { return &c.Backup.Interval }),
		durationSetting("backup-generation", categoryBackup, "after this time, all data is shipped again, which begins a new generation", func(c *C) *time.Duration { return &c.Backup.Generation }),
		numberSetting("backup-retention", categoryBackup, "how many generations to keep", func(c *C) *int { return &c.Backup.Retention }),
		textSetting("backup-public-key", categoryBackup, "encrypt the backup, and snapshots outside the data directory, with this key from limpet backup key", func(c *C) *string { return &c.Backup.PublicKey }),
		listSetting("backup-include", categoryBackup, "files and folders to take along, such as the token of k3s; they need encryption", func(c *C) *[]string { return &c.Backup.Include }),
		boolSetting("restore-if-empty", categoryBackup, "if the data directory is empty, restore from --backup before the start; only for a sole member", func(c *C) *bool { return &c.RestoreIfEmpty }),
		pathSetting("recovery-key-file", categoryBackup, "file with the recovery key, for --restore-if-empty from an encrypted backup (default: the key in LIMPET_RECOVERY_KEY)", func(c *C) *string { return &c.RecoveryKeyFile }),
	}
}
