package change

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"limpet/backup"
	"limpet/internal/member/settings"
	"limpet/internal/member/sharedbackup"
	"limpet/server"
)

// EndsBackupText says that the backup in a place ends, since the cluster gets another one.
const EndsBackupText = "the backup in %s ends, since a cluster has one destination. Nothing is deleted there. " +
	"For a second copy, see limpet help backup/keep-a-second-copy"

// warnOfBackup says what the named flags do to the backup of the whole cluster.
func (c *Change) warnOfBackup(o Options) {
	keys, namesPlace := c.next.Snapshots.S3, slices.Contains(c.named, "backup")
	if namesPlace && backup.IsBucket(c.next.Backup.Place) && keys.AccessKey+keys.CredentialsFile == "" {
		c.warn("the service cannot see your AWS_ variables. To store a bucket's credentials for it, " +
			"run limpet backup enable")
	}
	shared, own := sharedbackup.Stored(&c.next, c.file), sharedbackup.OwnSettings(&c.next)
	isOrder := o.Restart && !o.ByInstaller
	ignored := slices.DeleteFunc(shared.Refused().In(own), func(flag string) bool {
		isChanged := settings.BackupFlags(c.old.Backup)[flag] != settings.BackupFlags(c.next.Backup)[flag]
		isMeant := isChanged || slices.Contains(c.named, flag)
		return isOrder || !isMeant
	})
	if len(ignored) > 0 {
		c.warn("the cluster has replaced this value of --%s, and keeps its current one. To go back, "+
			"run limpet backup enable, or limpet config set --restart with that flag", strings.Join(ignored, ", --"))
	}
	moves := namesPlace && own.Place != "" && own.Place != shared.Place && !slices.Contains(ignored, "backup")
	if moves && shared.Place != "" {
		c.warn(EndsBackupText, shared.Place)
	}
}

// undoBackup gives the cluster its backup settings back. The member may have shared the new ones before the rollback.
func (r *run) undoBackup(ctx context.Context) error {
	isUndone := func() bool {
		return reflect.DeepEqual(sharedbackup.Stored(&r.old, r.file).Settings, r.oldBackup.Settings)
	}
	if r.oldBackup.Number == 0 || reflect.DeepEqual(r.oldBackup.Own, sharedbackup.OwnSettings(&r.next)) || isUndone() {
		return nil
	}

	err := server.AdminOf(r.old.DataDir).RollBackBackup(ctx, r.oldBackup.Settings)
	if !isUndone() {
		return errors.Join(errors.New("the cluster may keep the new backup settings: see limpet backup flags"), err)
	}
	return nil
}

// IsBackupInEffect reports whether Apply would change nothing, and the member has started with these backup flags.
func (c *Change) IsBackupInEffect() bool {
	var keys strings.Builder
	_ = c.PrintChanges(&keys, c.token)
	_, c.next, _ = c.Read() // Apply returns the error
	started := sharedbackup.Stored(&c.next, c.file).Own
	return c.withoutNoChange(keys.String())+c.describeFiles(Options{}) == "" &&
		reflect.DeepEqual(started, sharedbackup.OwnSettings(&c.next))
}
