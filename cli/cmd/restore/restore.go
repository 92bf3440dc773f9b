package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/backup/encryption"
	"limpet/cli/cmdline"
	"limpet/cli/copies"
	"limpet/cli/copies/backupplace"
	"limpet/cli/copies/newmember"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/copies/workdir"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/server/offline"
	"limpet/server/settings"
)

// Command returns limpet restore.
func Command(version string) *cli.Command {
	ofMember := []string{"name", "wal-dir", "token", "token-file", "bump-revision", "mark-compacted", "skip-hash-check"}
	isOnlyForSnapshots := func(f cli.Flag) bool { return !slices.Contains(ofMember, f.Names()[0]) }
	return cmdline.Declare(cmdline.IgnoresBadOutput, &cli.Command{
		Name: "restore", Usage: "if all data is lost or wrong: replace it from a backup or a snapshot",
		ArgsUsage: "[SOURCE]",
		Description: "Use this if all data is lost, or must go back in time. To undo one mistake, use\n" +
			"limpet revert. If a node has its data but no quorum, use limpet recover. For a damaged\n" +
			"database, use limpet check.\n\n" +
			"On a new card or node, use the installer, as limpet help failed-node/all-nodes-are-lost says:\n\n" +
			"    sh install.sh --restore-from PLACE --recovery-key-file key\n\n" +
			"SOURCE is a backup destination, a limpet or etcd snapshot, or k3s's state.db. It is not\n" +
			"modified. The default is the newest state in this node's backup. If a missing or damaged\n" +
			"object makes that state unreachable, the command fails, and says how to accept the loss.\n\n" +
			"    sudo limpet restore --at '2026-12-18 14:03 CET' --recovery-key-file key\n" +
			"    sudo limpet restore latest      (the newest snapshot; or PLACE/latest, or a file)\n" +
			"    limpet restore s3://boards/kitchen --data-dir copy\n\n" +
			"On a node with an installed member, the command checks the source, and asks for confirmation.\n" +
			"Then it stops limpet and k3s, moves the old data aside, and starts limpet and k3s again. With\n" +
			"--data-dir, it only fills that directory. The restored member forms a new cluster; on the\n" +
			"other members, run limpet member rejoin. To undo a restore, restore the old limpet.db with\n" +
			"--skip-hash-check.\n\n" +
			cmdline.TimeFormats + "\n\n" +
			"With --config-file, the command also restores the member's settings. From an encrypted backup,\n" +
			"it also restores the member's keys and the included files. It never overwrites a file that has\n" +
			"different content. Settings that are already in the configuration file override the backup.\n" +
			"LIMPET_ variables also override the backup, as do flags of limpet config set that you give\n" +
			"after --:\n\n" +
			"    limpet restore --place /mnt/nas/limpet --recovery-key-file key \\\n" +
			"      --config-file /etc/limpet/config.yaml --owner limpet -- --backup-retention 14\n\n" +
			"To see what you can restore, run limpet backup list or limpet snapshot list.",
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "data-dir", EnvVars: []string{"LIMPET_DATA_DIR"},
				Usage: "the new data directory; must be empty or not exist"},
			&cli.StringFlag{Name: "at", Usage: "restore this `TIME`, such as '2006-01-02 15:04 CET', 15:04 or 10m"},
			&cli.Int64Flag{Name: "rev", Aliases: []string{"revision"}, Usage: "restore this revision",
				DefaultText: "the newest"},
			&cli.StringFlag{Name: "files", Usage: "also restore these `PATHS` of --backup-include, comma-separated; " +
				"without --data-dir, restore only these files and no data"},
			recoverykey.Flag(),
			program.YesFlag(), program.VerboseFlag(),
			&cli.BoolFlag{Name: "force",
				Usage: "restore even if the cluster still runs on other machines, k3s would not start on the data, " +
					"or an etcd snapshot has the alarm CORRUPT"},
			&cli.StringFlag{Name: "config-file", TakesFile: true, Usage: "also restore the member's settings into this `FILE`, and its keys and included files"},
			&cli.StringFlag{Name: "owner",
				Usage: "with --config-file: the `USER` to own the data, the token and the keys"},
			&cli.StringFlag{Name: "member", Usage: "`NAME` of the member whose settings and files to restore " +
				"(default: this machine's member, or else the member whose settings changed last)"},
			&cli.StringFlag{Name: "temp-dir",
				Usage: "directory in which to build the database (default: next to the data directory)"},
			&cli.StringFlag{Name: "initial-advertise-peer-urls", Usage: "this member's peer URLs (default: chosen at its first start)"},
		}, slices.DeleteFunc(restoreFlags(), isOnlyForSnapshots), copies.BackupPlaceFlags()),
		Action: func(c *cli.Context) error { return restore(c, version) },
	})
}

// restore is the action of limpet restore. It reads the options, and handles the signals during the restore.
func restore(c *cli.Context, version string) error {
	waitWhileBusy(c)
	r := new(backupRestore)
	var err error
	// This comes first, since flags after -- change the options.
	if r.config, err = readConfigRestore(c, &r.result, &r.written); err != nil {
		return err
	}
	if r.opts, err = readBackupOptions(c, version); err != nil {
		return err
	}
	if r.board, err = findBoard(r.opts); err != nil {
		return err
	}

	run := r.runSteps
	if isFileSource(r.opts.source, r.opts.source != r.opts.place) {
		run = r.restoreSnapshot
	}
	if r.board != nil {
		return r.board.Run(c, func() error { return run(c.Context) })
	}
	return cmdline.CancelOnSignal(func(c *cli.Context) error { return run(c.Context) })(c)
}

// restoreSnapshot restores a source that is one file.
func (r *backupRestore) restoreSnapshot(ctx context.Context) error {
	if name := r.opts.backupFlag; name != "" {
		return fmt.Errorf("--%s needs a continuous backup, but %s is a single file", name, r.opts.source)
	}
	return restoreFile(ctx, r.opts.options, r.board.snapshotPath(r.opts.source), r.board)
}

// backupRestore is a run of limpet restore. It has the state of the steps, and those steps that several jobs share.
type backupRestore struct {
	opts   *backupOptions
	board  *board         // nil unless the installed member is restored
	config *configRestore // nil without --config-file

	job       jobs
	cfg       settings.Config
	target    backup.Target
	files     fileRules
	keys      encryption.RecoveryKeys
	result    restoreResult
	written   undoLog
	hasFailed bool

	source, cluster string // the backup destination, and the chosen cluster in it; each may be empty

	place *backupplace.Place // set by openPlace
	line  *backup.Line       // set by chooseLine

	// Set by readMember.
	members  []backup.Settings
	old      *backup.Settings // of the chosen member; nil if the backup has no settings
	replaces bool             // see chooseMember

	// Set by buildDatabase.
	folder    *workdir.Folder
	restoring offline.Restoring
}

// withChoices adds what the backup has to an error that says what it lacks.
func (r *backupRestore) withChoices(err error) error {
	switch {
	case r.line == nil, !errors.Is(err, backup.ErrNotInBackup):
		return err
	case len(r.place.Lines) > 1:
		return fmt.Errorf("%w in cluster %s; choose another one with --cluster:%s",
			err, r.line.Cluster(), backupplace.LinesText(r.place.Lines))
	}
	return fmt.Errorf("%w; it has:%s", err, backupplace.LinesText(r.place.Lines))
}

// readTarget checks the moment and the files to restore, and reads the recovery keys. It returns the errors
// that need no look at the backup.
func (r *backupRestore) readTarget(ctx context.Context) (err error) {
	opts := r.opts
	if r.files.roots, err = copies.AbsolutePaths(opts.files); err != nil {
		return err
	}

	r.target.Revision = opts.revision
	r.files.revision = opts.revision
	switch {
	case opts.hasAt && opts.hasRevision:
		return errors.New("--at and --rev are both given; give one")
	case opts.hasRevision && r.target.Revision < 1:
		return cmdline.InvalidValue("rev", fmt.Sprint(opts.revision), "1 or more")
	case opts.hasAt:
		// Whether it is in the future depends on the backup: a board with a new card may not know the date yet.
		if r.target.Time, err = cmdline.ParseTime(opts.at, time.Now()); err != nil {
			return fmt.Errorf("--at: %w", err)
		}
		if r.target.Time.UnixMilli() <= 0 {
			return cmdline.InvalidValue("at", opts.at, "a time after 1970")
		}
	}

	r.keys, err = recoverykey.ReadFile(ctx, opts.RecoveryKeyFile)
	return err
}

func (r *backupRestore) checkDataDir(context.Context) error {
	if err := offline.MayRestore(r.cfg, r.opts.Bump.By); err != nil {
		return err
	}
	return offline.MayMake(r.cfg.DataDir)
}

func noDataDirError(opts *options) error {
	return fmt.Errorf("%s needs --data-dir, the new data directory; for a new disk, "+
		"see limpet help failed-node/all-nodes-are-lost", opts.Command)
}

func (r *backupRestore) openPlace(ctx context.Context) (err error) {
	if r.place, err = r.opts.OpenBackup(ctx, r.source, r.cluster); err != nil {
		return err
	}
	r.source = r.place.Name
	return r.place.Select(r.cluster)
}

func (r *backupRestore) closePlace() error {
	if r.place != nil {
		r.place.Close()
	}
	return nil
}

// chooseLine chooses the cluster in the backup, and asks for its recovery key if that is missing.
//
// The installed member's own backup may be missing from a shared place. So that member gets another cluster only if a
// source, --cluster or the cluster's name has chosen it.
func (r *backupRestore) chooseLine(ctx context.Context) (err error) {
	line := r.lastLine(ctx)
	isChosen := r.opts.source != "" || r.cluster != ""
	needsOwn := r.job == nodeJob && !isChosen && r.board.cluster != ""
	switch {
	case needsOwn && (line == nil || !backupplace.IsOf(line, r.board.cluster)):
		return fmt.Errorf("this node is in cluster %s, and its backup destination has backups of other clusters; "+
			"choose one with --cluster:%s", r.board.cluster, backupplace.LinesText(r.place.Lines))
	case line == nil:
		return fmt.Errorf("%s has the backups of %d clusters; choose one with --cluster:%s",
			r.source, len(r.place.Lines), backupplace.LinesText(r.place.Lines))
	}

	if r.keys == nil && line.Summary().Encrypted && !r.opts.SaysYes {
		if r.keys, err = recoverykey.AskForMissing(ctx); err != nil {
			return err
		}
	}

	if r.keys != nil && !line.Summary().Encrypted {
		_, _ = fmt.Fprintln(r.opts.Err, "warning: the recovery key is not used, since this backup is not "+
			"encrypted. If it should be, someone may have replaced it")
	}

	line.Keys = r.keys
	r.line = line
	return r.checkTime()
}

// checkTime refuses an --at that is later than both the clock and the backup.
func (r *backupRestore) checkTime() error {
	if r.target.Time.IsZero() {
		return nil
	}
	var newest time.Time
	for _, held := range r.line.Summary().Ranges {
		if end := held.ToTime.Add(time.Second); end.After(newest) { // momentText rounds up
			newest = end
		}
	}
	if _, err := cmdline.ParsePastTime(r.opts.at, time.Now(), newest); err != nil {
		return fmt.Errorf("--at: %w. The backup has:%s", err, backupplace.LinesText([]*backup.Line{r.line}))
	}
	return nil
}

// buildDatabase restores the chosen moment into a temporary directory.
func (r *backupRestore) buildDatabase(ctx context.Context) (err error) {
	if err := r.written.save(r.cfg.DataDir); err != nil {
		return err
	}
	if err := r.written.save(r.cfg.WALDir); err != nil {
		return err
	}
	if r.folder, err = workdir.Open(r.cfg.DataDir, r.opts.TempDir, ""); err != nil {
		return err
	}

	progress := printer.NewProgressLine("reading")
	defer progress.Clear()
	r.line.Progress = progress.Update
	moment, err := r.line.Restore(ctx, r.target, r.folder.Database())
	if err != nil {
		return err
	}
	if err := r.checkComplete(moment); err != nil {
		return err
	}
	r.result.From = &moment

	d := r.opts.Restoring(ctx, r.folder.Database())
	d.IsBuilt = true
	d.From = r.line.Cluster()
	d.Site.Earlier = r.line.Ancestors()
	d.Earlier.Backups = append(d.Earlier.Backups, r.line.Place())
	if r.old != nil {
		d.AutoTLSSecret = r.old.AutoTLSSecret
	}
	r.restoring = d

	if r.target != (backup.Target{}) {
		r.files.revision = moment.Revision
	}
	return nil
}

func (r *backupRestore) removeDatabase() error {
	if r.folder == nil {
		return nil
	}
	return r.folder.Close()
}

// fillDirectory makes the member last, so that the command can be repeated after any failure.
func (r *backupRestore) fillDirectory(ctx context.Context) error {
	data := readK3sData(r.restoring.Database, r.result.warn)
	var keys k3s.Keys
	if r.restoresK3s() {
		keys = r.findK3sKeys(ctx, data)
	}
	r.warnOfK3s(data, keys)
	if err := r.writeK3sKeys(keys); err != nil {
		return err
	}

	restored, err := newmember.Make(ctx, r.cfg, r.restoring, "warn")
	if err != nil {
		return err
	}
	r.result.Restored = &restored
	r.checkK3sCertificates()
	return nil
}
