package prepare

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"limpet/backup"
	"limpet/backup/encryption"
	"limpet/backup/place"
	"limpet/internal/fileutil"
	"limpet/internal/finding"
	"limpet/internal/safefile"
	"limpet/internal/wait"
	"limpet/raftfsm/txn"
	"limpet/server/datadir"
	"limpet/server/offline"
	"limpet/server/settings"
	"limpet/server/sharedbackup"
	"limpet/server/startrev"
	"limpet/sqlstore"
)

// Invariant: with --restore-if-empty, a member founds an empty cluster only after it has listed the place of its backup
// and found no cluster there, or only some of other names. After any doubt it does not start, and the next start tries
// again.

// restoreByHand is the advice when only an operator can decide.
const restoreByHand = "restore it with limpet restore, into the data directory"

// RestoreIfEmpty restores the member from its backup, if the settings say so and it has no data.
func (p *Stages) RestoreIfEmpty(ctx context.Context) error {
	if !p.cfg.RestoreIfEmpty || settings.Inspect(p.cfg).ReplacesMember() {
		return nil
	}
	if err := datadir.Inspect(p.cfg.DataDir); err != nil {
		return err
	}
	id, err := datadir.ReadIdentity(p.cfg.DataDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	dest, err := place.OpenObjects(sharedbackup.Place(&p.cfg))
	if err != nil {
		return err
	}
	defer dest.Close()
	if id.ClusterID == "" || id.Restoring {
		err = p.restoreFrom(ctx, dest)
		for pause := sourcePause; errors.Is(err, errSourceWentOn); pause = min(2*pause, maxSourcePause) {
			if !wait.Sleep(ctx.Done(), pause) {
				return ctx.Err()
			}
			err = p.restoreFrom(ctx, dest)
		}
		if err != nil {
			return fmt.Errorf("--restore-if-empty: the member has no data, and does not start: %w", err)
		}
	}
	p.prepareNextRestore(ctx, dest)
	return nil
}

// prepareNextRestore warns of what would stop the next restore. A member that has data starts in any case.
func (p *Stages) prepareNextRestore(ctx context.Context, dest place.Objects) {
	err := p.checkNextRestore(ctx, dest)
	if err == nil {
		return
	}
	p.log.Raise(finding.CannotRestore,
		"--restore-if-empty could not restore this member if it lost its data now", "error", err)
	checked := time.Now()
	p.log.EndWhen(finding.CannotRestore, func() bool {
		if time.Since(checked) < time.Minute { // requests to a bucket cost money
			return false
		}
		checked = time.Now()
		dest, err := place.OpenObjects(sharedbackup.Place(&p.cfg))
		if err != nil {
			return false
		}
		defer dest.Close()
		return p.checkNextRestore(context.Background(), dest) == nil
	})
}

// checkNextRestore returns what would stop the next restore.
func (p *Stages) checkNextRestore(ctx context.Context, dest place.Objects) error {
	keys, err := p.cfg.RecoveryKeys()
	if err == nil && keys == nil && p.cfg.Backup.PublicKey != "" {
		err = errors.New("give the recovery key with --recovery-key-file, or in LIMPET_RECOVERY_KEY")
	}
	public, _ := encryption.ParsePublicKey(p.cfg.Backup.PublicKey) // Config.Validate returns the error
	if keys != nil && keys.PublicKey(public.Tag()).Text() != public.Text() {
		err = errors.New("the recovery key does not belong to --backup-public-key")
	}
	ctx, cancel := context.WithTimeout(ctx, offline.PlaceTimeout)
	defer cancel()
	id, _ := datadir.ReadIdentity(p.cfg.DataDir) // a new cluster has none yet
	if id.InCluster() {
		_ = os.RemoveAll(restoreFolder(&p.cfg)) // a crash may have left it; it only takes space
		err = errors.Join(err, checkSuccessor(ctx, dest, p.cfg.ClusterName))
	}
	return err
}

// checkSuccessor returns an error if the place has clusters between which a restore could not choose.
func checkSuccessor(ctx context.Context, dest place.Objects, clusterName string) error {
	entries, _ := dest.Entries(ctx, "", 0) // the shipper reports a place that fails
	isOther := func(e place.Entry) bool { return !strings.HasPrefix(e.Name, "cluster-") }
	if len(slices.DeleteFunc(entries, isOther)) < 2 {
		return nil // a list of all objects would delay the start
	}
	if _, err := backup.RecentSuccessor(ctx, dest, clusterName); errors.Is(err, backup.ErrNoSuccessor) {
		return fmt.Errorf("%w; give each cluster a --cluster-name, "+
			"or move the unwanted cluster-ID directories out of the backup destination", err)
	}
	return nil
}

// restoreFolder returns the folder in which the database is put together. A container may be able to write only to its
// data directory, and that counts as empty while it has nothing but the folder of snapshots.
func restoreFolder(c *settings.Config) string {
	return filepath.Join(c.DataDir, datadir.SnapshotsFolder, ".restoring")
}

// restoreFrom restores the newest state in a place. It does nothing if no cluster has used the place.
func (p *Stages) restoreFrom(ctx context.Context, dest place.Objects) (err error) {
	ctx = place.WaitWhileBusy(ctx, func(line string) { p.log.Warn(line) })
	first, cancel := wait.WhileProgress(ctx, offline.PlaceTimeout)
	defer cancel()
	if _, err := dest.Entries(first, "", 0); err != nil {
		return err
	}
	line, err := backup.RecentSuccessor(ctx, dest, p.cfg.ClusterName)
	switch {
	case errors.Is(err, backup.ErrNoSuccessor):
		return fmt.Errorf("%w; move the unwanted cluster-ID directories out of the backup destination "+
			"(see limpet backup list), or choose one with --cluster and %s", err, restoreByHand)
	case err != nil:
		return err
	case line == nil:
		at := fileutil.MissingMount("/", p.cfg.Backup.Place, fileutil.NewInMnt)
		if at != "" && !place.IsBucket(p.cfg.Backup.Place) {
			return fmt.Errorf("no disk is mounted at %s, so the backup cannot be read: mount it", at)
		}
		p.log.Info("the backup destination has no cluster, so nothing is restored",
			"place", dest.String(), "cluster-name", p.cfg.ClusterName)
		return nil
	}
	if err := datadir.InspectForRestore(p.cfg.DataDir); err != nil {
		return err
	}
	if line.Summary().Encrypted && p.cfg.Backup.PublicKey == "" {
		return errors.New("the backup is encrypted, and would continue unencrypted: set --backup-public-key, too")
	}
	line.Keys, err = p.cfg.RecoveryKeys()
	if err != nil {
		return err
	}
	folder := restoreFolder(&p.cfg)
	lock, err := lockEmptyFolder(folder)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder), lock.Close()) }()
	p.log.Info("the data directory is empty: restoring from the backup",
		"place", dest.String(), "cluster", line.Cluster())
	return p.restoreLine(ctx, line, folder)
}

// lockEmptyFolder makes a folder, locks it until the returned file is closed, and removes what a crash has left there.
func lockEmptyFolder(path string) (*os.File, error) {
	if err := safefile.MakeDirs(path, 0o700); err != nil {
		return nil, err
	}
	lock, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if fileutil.TryLock(lock) != nil {
		return nil, errors.Join(fmt.Errorf("another limpet is restoring into %s; stop that one first", path),
			lock.Close())
	}
	names, err := lock.Readdirnames(0)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(path, name)))
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

func (p *Stages) restoreLine(ctx context.Context, line *backup.Line, folder string) error {
	database := filepath.Join(folder, datadir.DatabaseFile)
	moment, err := line.Restore(ctx, backup.Target{}, database)
	if errors.Is(err, backup.ErrNotInBackup) {
		return fmt.Errorf("cluster %s: %w; to skip it, move its directory cluster-%s out of the backup destination",
			line.Cluster(), err, line.Cluster())
	}
	if err != nil {
		return err
	}
	if err := checkRestoredAlone(moment, database); err != nil {
		return err
	}
	cfg := p.cfg
	restoring := offline.Restoring{Database: database, IsBuilt: true, MarkCompacted: true, Earlier: &offline.Earlier{
		Auto: true, Members: []settings.Config{cfg}, ReadSnapshot: offline.SnapshotReader(ctx, folder),
	}}
	restoring.From, restoring.Site.Earlier = line.Cluster(), line.Ancestors()
	if err := p.takeSecrets(ctx, line, &cfg, &restoring); err != nil {
		return err
	}
	if err := p.checkSourceIsGone(ctx, cfg, database, line, moment.Newest); err != nil {
		return err
	}
	restored, err := offline.Restore(ctx, cfg, restoring, p.log.Logger)
	if err != nil {
		return err
	}
	for _, text := range append(moment.Problems, restored.Warnings...) {
		p.log.Warn("--restore-if-empty: " + text)
	}
	p.log.Warn("restored from the backup, as a new cluster; changes that were not uploaded are lost",
		"from-cluster", moment.Cluster, "from-revision", moment.Revision, "last-change", moment.Time, "keys", moment.Keys,
		"cluster", restored.ClusterID, "revision", restored.Revision)
	return nil
}

// checkRestoredAlone returns an error if only an operator can decide to use a restored database.
func checkRestoredAlone(moment backup.Moment, database string) error {
	if moment.Newest > moment.Revision && len(moment.Problems) > 0 {
		return fmt.Errorf("the backup is complete only up to revision %d of %d (%s); to accept that, %s, "+
			"with --rev %[1]d", moment.Revision, moment.Newest, moment.Problems[0], restoreByHand)
	}
	var found txn.Found
	_, err := sqlstore.ReadRecords(database, func(kind, _ string, data []byte) error {
		return found.AddRecord(kind, data)
	})
	if err != nil || len(found.Members) <= 1 {
		return err
	}
	var names []string
	for _, m := range found.Members {
		names = append(names, m.Name)
	}
	return fmt.Errorf("the cluster of the backup has the members %s, which may still run: join them with --join "+
		"instead; if they are gone, %s", strings.Join(names, ", "), restoreByHand)
}

// takeSecrets takes the secret behind the clients' certificates from an encrypted backup, unless a token is given.
func (p *Stages) takeSecrets(ctx context.Context, line *backup.Line, cfg *settings.Config, r *offline.Restoring) error {
	members, problems, err := line.Settings(ctx)
	if err != nil {
		return err
	}
	for _, text := range problems {
		p.log.Warn("--restore-if-empty: " + text)
	}
	var old backup.Settings
	if len(members) > 0 {
		old = members[0]
	}
	r.AutoTLSSecret = old.AutoTLSSecret
	c := settings.Inspect(*cfg)
	c.IdentityErr = os.ErrNotExist // an interrupted restore may have left an identity
	given := cfg.Token != "" || cfg.TokenFile != "" || c.HasTokenFile
	switch {
	case given || !c.MakesToken():
	case old.Token != "":
		cfg.Token = old.Token
	default:
		p.log.Warn("the backup has no token, so this member generates a new one, and clients need new certificates; " +
			"only an encrypted backup has the token")
	}
	return nil
}

// NoteRestore writes the note for a later restore, when a restored member starts for the first time. Until then, no
// client has seen its revisions.
func (p *Stages) NoteRestore(context.Context) error {
	id, err := datadir.ReadIdentity(p.cfg.DataDir)
	if err != nil || !id.Fresh {
		return nil // opening the directory reports the error
	}
	extent, err := sqlstore.ReadRecords(filepath.Join(p.cfg.DataDir, datadir.DatabaseFile), nil)
	if err == nil {
		err = startrev.WriteNote(p.cfg.DataDir, id.Cluster(), extent.Rev)
	}
	if err != nil {
		p.log.Warn("the revision of this restore could not be recorded for a later one", "error", err)
	}
	return nil
}
