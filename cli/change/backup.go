package change

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup/encryption"
	"limpet/backup/place"
	"limpet/cli/serverflags"
	"limpet/server/admin"
	"limpet/server/settings"
	"limpet/server/sharedbackup"
)

// EndsBackupText says that the backup in a place ends, since the cluster gets another one.
const EndsBackupText = "the backup in %s ends, since a cluster has one destination. Nothing is deleted there. " +
	"For a second copy, see limpet help backup/keep-a-second-copy"

// copyKeys are the settings that say where the data is copied to, and whether it is encrypted.
var copyKeys = []string{"backup", publicKeyFlag, "snapshot-dir", "s3-bucket", "s3-endpoint"}

const publicKeyFlag = "backup-public-key"

// asksForNoKey reports whether a command has --backup-public-key none, as a flag or as a variable.
func asksForNoKey(flags *cli.Context) bool {
	if flags.IsSet(publicKeyFlag) {
		return flags.String(publicKeyFlag) == encryption.NoKey
	}
	return os.Getenv(serverflags.EnvVars(publicKeyFlag)[0]) == encryption.NoKey
}

// dropKey removes the public key from the file, unless the cluster would keep its key anyway. A script may repeat its
// line with none after limpet backup enable, which has added settings that need the key.
func (c *Change) dropKey() {
	_, next, err := c.Read()
	if err == nil { // otherwise Apply reports the error
		next.Backup.PublicKey = ""
		sharedbackup.Apply(&next, c.file)
	}
	if next.Backup.PublicKey == "" {
		c.Unset(publicKeyFlag)
	}
}

// checkEncrypted refuses a change after which the member would upload plain text to a backup or a snapshot bucket
// that gets none now. Only --backup-public-key none allows that.
func (c *Change) checkEncrypted(ctx context.Context, next settings.Config) error {
	before, _ := serverflags.ReadDocument(c.file, c.before) // Begin has returned the error
	had, has := before.Flags(), c.Flags()
	if !slices.ContainsFunc(copyKeys, func(key string) bool { return had[key] != has[key] }) {
		return nil // c.old may be incomplete, if the change repairs the file
	}

	old := c.old
	sharedbackup.Apply(&old, c.file)
	sharedbackup.Apply(&next, c.file)
	if next.Backup.PublicKey != "" {
		if c.wantsNoKey {
			c.warn("the cluster keeps its backup key, so its copies stay encrypted: see limpet backup end --help")
		}
		return nil
	}

	place := backupPlaceOf(&next)
	keepsPlace := place == backupPlaceOf(&old)
	hadKey := old.Backup.PublicKey != ""
	if place != "" && keepsPlace && hadKey { // the member would stop uploading
		return fmt.Errorf("the backup in %s is encrypted, and cannot continue without its key. "+
			"Keep --backup-public-key, or give another --backup with --backup-public-key none", place)
	}
	if c.wantsNoKey {
		return nil
	}

	const orGiveKey = "Or give --backup-public-key: a key from limpet backup key, or none for no encryption"
	if place != "" && !keepsPlace && !c.clusterHasPlainBackup(ctx, place) {
		return fmt.Errorf("the backup in %s would be unencrypted, and lack the tokens of limpet and k3s. "+
			"Omit --backup, and then run sudo limpet backup enable PLACE. %s", c.Value("backup"), orGiveKey)
	}
	bucket, oldBucket := next.Snapshots.S3, c.old.Snapshots.S3
	keepsBucket := bucket.Bucket == oldBucket.Bucket && bucket.SameStore(oldBucket)
	if bucket.Given() && (hadKey || !keepsBucket) {
		return fmt.Errorf("the snapshots in the bucket %s would be unencrypted. Set the bucket after "+
			"sudo limpet backup enable PLACE, whose key also encrypts snapshots. %s", bucket.Bucket, orGiveKey)
	}
	return nil
}

// checkKey calls checkEncrypted before an installation has made a user or a directory. For a new member, a destination
// is new also if the file has it already.
func (c installation) checkKey(ctx context.Context, isFirst bool) error {
	_, next, err := c.Read()
	if err != nil || installer("RESTORE_FROM") != "" { // Apply reports the error, and a restore brings its key
		return nil
	}

	change := *c.Change
	if isFirst && !hasMember(c.dataDir()) {
		blank := settings.DefaultConfig()
		change.before, change.old.Backup, change.old.Snapshots = nil, blank.Backup, blank.Snapshots
		change.wantsNoKey = c.wantsNoKey || c.Value(publicKeyFlag) == encryption.NoKey
	}
	err = change.checkEncrypted(ctx, next)
	if err != nil && c.before != nil && change.before == nil {
		return fmt.Errorf("%w. In %s, that is the line %s: VALUE", err, c.file, publicKeyFlag)
	}
	return err
}

// clusterHasPlainBackup reports whether other members already upload to place without a key.
func (c *Change) clusterHasPlainBackup(ctx context.Context, place string) bool {
	if c.old.DataDir == "" {
		return false
	}
	known := fetchReport(ctx, c.old.DataDir).Backup
	return known != nil && known.Place == place && known.PublicKey == ""
}

func backupPlaceOf(cfg *settings.Config) string {
	return place.FullPlace(cfg.Backup.Place, cfg.Snapshots.S3)
}

// warnOfBackup says what the named flags do to the backup of the whole cluster.
func (c *Change) warnOfBackup(o Options) {
	keys, namesPlace := c.next.Snapshots.S3, slices.Contains(c.named, "backup")
	if namesPlace && place.IsBucket(c.next.Backup.Place) && keys.AccessKey+keys.CredentialsFile == "" {
		c.warn("the service cannot see your AWS_ variables. To store a bucket's credentials for it, " +
			"run limpet backup enable")
	}
	shared, own := sharedbackup.Stored(&c.next, c.file), sharedbackup.OwnSettings(&c.next)
	isOrder := o.Restart && !o.ByInstaller
	ignored := slices.DeleteFunc(shared.Refused().In(own), func(flag string) bool {
		isChanged := c.old.Backup.Flags()[flag] != c.next.Backup.Flags()[flag]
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

	err := admin.Of(r.old.DataDir).RollBackBackup(ctx, r.oldBackup.Settings)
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
