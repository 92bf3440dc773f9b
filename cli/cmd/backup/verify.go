package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/backup/encryption"
	"limpet/backup/place"
	"limpet/cli/copies/backupplace"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/copies/workdir"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cluster/report"
	"limpet/internal/plural"
	"limpet/server/admin"
	"limpet/server/datadir"
	"limpet/server/sharedbackup"
	"limpet/sqlstore"
)

var errNotWhole = errors.New("the backup is incomplete. If its newest changes cannot be restored, the uploading " +
	"member detects the problem before the next full backup, and uploads all data again. To force that upload now, " +
	"remove the corrupt objects and restart that member. Older generations stay incomplete until they expire")

func verifyBackup(c *cli.Context, opts placeOptions) error {
	keys, err := recoverykey.ReadFile(c.Context, opts.RecoveryKeyFile)
	if err != nil {
		return err
	}

	ctx := c.Context
	return withLines(ctx, opts, opts.place, opts.cluster, func(place string, lines []*backup.Line) (failed error) {
		list := backupList{Place: place}
		checked, failed := linesToVerify(ctx, opts, place, lines)
		for _, l := range checked {
			l.Keys = keys
			result, err := verifyLine(ctx, l, opts.TempDirOrDefault())
			if err == nil && result.FilesRevision > 0 && result.HasK3sToken != nil && !*result.HasK3sToken {
				err = errors.New("the included files lack the k3s token: run limpet doctor on a k3s server")
			}
			if err == nil && result.LacksSecretsKey && !isReplaced(ctx, l, lines) {
				err = errors.New("the backup lacks the key with which k3s has encrypted the Secrets: " +
					"run limpet backup send-files on a k3s server")
			}
			if err != nil {
				failed = fmt.Errorf("cluster %s: %w", l.Cluster(), err)
			}
			if result.Cluster == "" {
				return failed
			}
			list.Clusters = append(list.Clusters, result)
		}
		if opts.IsJSON {
			return errors.Join(printer.JSON(opts.Out, list), failed)
		}
		for _, s := range list.Clusters {
			printSummary(opts, opts.Out, s.Summary)
			for _, path := range s.Files {
				printFact(opts.Out, "file", "%s", printer.Printable(path))
			}
			s.printChecks(opts.Out)
		}
		return failed
	})
}

// linesToVerify returns the line of this machine's member, if the place has it and --cluster is not given. Otherwise
// it returns all. The error says why the place does not protect that member.
func linesToVerify(ctx context.Context, opts placeOptions, dest string, all []*backup.Line) ([]*backup.Line, error) {
	cfg, _ := opts.MemberConfig() // the machine need not have a member
	id, _ := datadir.ReadIdentity(cfg.DataDir)
	if opts.cluster != "" || !id.InCluster() {
		return all, nil
	}
	i := slices.IndexFunc(all, func(l *backup.Line) bool {
		return l.Cluster() == cmp.Or(id.Backup.Line, strings.TrimLeft(id.ClusterID, "0"))
	})
	keys, _ := opts.BucketSettings(cfg.Snapshots.S3, dest) // the place was opened with them
	full, inUse := place.FullPlace(dest, keys), backupplace.InUse(ctx, &cfg).Place
	isSource := func(l *backup.Line) bool { return l.Cluster() == id.Backup.From }
	isStaleCopy := inUse != "" && slices.ContainsFunc(all, isSource)
	shouldHaveOwn := isStaleCopy || full == place.FullPlace(inUse, cfg.Snapshots.S3)
	shared := sharedbackup.Stored(&cfg, "")
	switch {
	case i < 0 && shouldHaveOwn:
		return nil, fmt.Errorf("%s has no backup of this member's cluster %s: run limpet doctor. "+
			"To check another cluster, give --cluster:%s", dest, id.ClusterID, backupplace.LinesText(all))
	case i < 0:
		return all, nil
	case shared.Retired.HasPlace(full) && !isMirror(ctx, all[i], cfg.DataDir, full, shared.ChangedAt()):
		return all[i : i+1], fmt.Errorf("the cluster no longer uploads to %s, so it may lack the newest "+
			"changes. To check it anyway, add --cluster %s", dest, all[i].Cluster())
	}
	return all[i : i+1], nil
}

// isMirror reports whether l, in the place full, follows the cluster's present backup. It must have that backup's base.
// It must also have its revision, or a change from after the move: under steady writes, even a fresh mirror is behind.
func isMirror(ctx context.Context, l *backup.Line, dataDir, full string, moved time.Time) bool {
	ranges := l.Summary().Ranges
	if len(ranges) == 0 {
		return false
	}
	newest := ranges[len(ranges)-1]

	r, err := admin.Of(dataDir).Report(ctx)
	return err == nil && slices.ContainsFunc(r.Members, func(m report.MemberReport) bool {
		if m.Backup == nil || !m.Backup.Shipping || m.Backup.BaseObject == "" || m.Backup.FullPlace == full {
			return false
		}
		_, err := l.Place().Read(ctx, m.Backup.BaseObject, 1)
		isUpdated := newest.To >= m.Backup.Revision || newest.ToTime.After(moved)
		return err == nil && isUpdated
	})
}

// isReplaced reports whether a restore has replaced the cluster of l, whose backup then gets no further files.
func isReplaced(ctx context.Context, l *backup.Line, all []*backup.Line) bool {
	last, err := backup.Last(ctx, all)
	return err == nil && last != l
}

func (s backupCluster) printChecks(w io.Writer) {
	if s.Restored != nil {
		printFact(w, "checked", "all hashes, and a restore of revision %d with %s",
			s.Restored.Revision, plural.Count(s.Restored.Keys, "key"))
	} else if len(s.Ranges) > 0 {
		printFact(w, "checked", "all hashes; to test a restore and check the files, give --recovery-key-file")
	}
	if s.PlainUntil > 1 { // the first revision has no keys
		printFact(w, "warning", plainPastText)
	}
	if s.LacksSecretsKey {
		printFact(w, "warning", "no file in this backup decrypts all k3s Secrets; see limpet help k3s/encrypt-secrets")
	}
	if s.HasK3sToken != nil && *s.HasK3sToken {
		printFact(w, "k3s", "the backup has the token that this data needs")
	} else if s.HasK3sToken != nil {
		printFact(w, "warning", "the backup lacks the token that k3s needs to read this data: "+
			"run limpet backup enable on a k3s server")
	}
}

// verifyLine also returns a result with errNotWhole and with encryption.ErrNoKey.
func verifyLine(ctx context.Context, l *backup.Line, tempDir string) (result backupCluster, err error) {
	folder, err := workdir.Open("", tempDir, "")
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, folder.Close()) }()
	progress := printer.NewProgressLine("reading")
	defer progress.Clear()
	l.Progress = progress.Update
	if err := l.Verify(ctx); err != nil {
		return result, err
	}
	m, err := l.Restore(ctx, backup.Target{}, folder.Database())
	switch {
	case err == nil:
		result.Restored = &m
		err = result.readFiles(ctx, l, folder.Database())
	case errors.Is(err, encryption.ErrNoKey) && len(l.Keys) == 0, errors.Is(err, backup.ErrNotInBackup):
		err = nil
	case sqlstore.IsDiskFull(err):
		return result, fmt.Errorf("%w; set --temp-dir to a directory with space for the database", err)
	case !errors.Is(err, encryption.ErrNoKey):
		return result, err
	}
	result.Summary = l.Summary()
	if len(result.Problems) > 0 || len(result.Ranges)+len(result.OtherKeyRanges) == 0 {
		err = errNotWhole
	}
	return result, err
}

// readFiles notes the newest files of each member, and whether k3s can read the restored database with one of them.
func (s *backupCluster) readFiles(ctx context.Context, l *backup.Line, database string) error {
	data, err := k3s.ReadRestored(database)
	if err != nil {
		return err
	}
	hasToken, needsKey, hasKey := false, false, false
	members, _, _ := l.Settings(ctx) // an older release has shipped none
	for _, member := range append(members, backup.Settings{}) {
		l.PreferFilesOf(member.Member)
		files, _, err := l.Files(ctx, 0, []string{"/"})
		if err != nil && !errors.Is(err, encryption.ErrNoKey) {
			return err
		}
		for _, path := range files.Files("/") {
			s.Files = append(s.Files, path)
			content := files[path].Data
			if data.Accepts(content) {
				hasToken, needsKey = true, data.NeedsKeyFile(content)
			}
			hasKey = hasKey || data.IsKeyFile(content)
		}
	}
	s.Files = slices.Compact(slices.Sorted(slices.Values(s.Files)))
	s.LacksSecretsKey = needsKey && !hasKey
	if len(data.Bootstrap) > 0 {
		s.HasK3sToken = &hasToken
	}
	return nil
}
