package copies

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/archive"
	"limpet/cli/cmdline"
	"limpet/cli/internal/backupplace"
	"limpet/cli/internal/program"
	"limpet/cli/internal/recoverykey"
	"limpet/cli/internal/setup"
	"limpet/cli/printer"
	"limpet/internal/plural"
	"limpet/server"
)

// restoreResult is the JSON form of limpet restore.
type restoreResult struct {
	*server.Restored
	From         *archive.Moment `json:"from,omitempty"`
	Files        []string        `json:"files,omitempty"`
	MissingFiles []string        `json:"missing_files,omitempty"` // in --files, but not in the backup
	OtherFiles   []string        `json:"other_files,omitempty"`   // in the backup, if there is no --files

	KeptData         string        `json:"kept_data,omitempty"`   // the data directory, if it has survived
	Member           string        `json:"settings_of,omitempty"` // name of the member whose settings were read
	Config           *configResult `json:"config,omitempty"`
	SettingsNotes    []string      `json:"settings_notes,omitempty"`
	SettingsWarnings []string      `json:"settings_warnings,omitempty"`
}

// RestoreBackupCommand returns limpet restore.
func RestoreBackupCommand(version string) *cli.Command {
	ofMember := []string{"name", "wal-dir", "token", "token-file", "bump-revision", "mark-compacted", "skip-hash-check"}
	return &cli.Command{
		Name: "restore", Usage: "if all data is lost or wrong: replace it from a backup or a snapshot",
		ArgsUsage: "[SOURCE]",
		Description: "Use this if all data is lost, or must go back in time. To undo one mistake, use\n" +
			"limpet revert. If a node has its data but no quorum, use limpet recover. For a damaged\n" +
			"database, use limpet check.\n\n" +
			"On a new card or node, read limpet help failed-node, and restore with the installer instead:\n\n" +
			"    sh install.sh --restore-from PLACE --recovery-key-file key\n\n" +
			"SOURCE is a backup destination, a limpet or etcd snapshot, or k3s's state.db. It is not\n" +
			"modified. The default is the newest intact state in this node's backup.\n\n" +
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
				Usage: "restore even if the cluster still runs on other machines, or k3s would not start on the data"},
			&cli.StringFlag{Name: "config-file", TakesFile: true, Usage: "also restore the member's settings into this `FILE`, and its keys and included files"},
			&cli.StringFlag{Name: "owner",
				Usage: "with --config-file: the `USER` to own the data, the token and the keys"},
			&cli.StringFlag{Name: "member", Usage: "`NAME` of the member whose settings and files to restore " +
				"(default: this machine's member, or else the member whose settings changed last)"},
			&cli.StringFlag{Name: "temp-dir",
				Usage: "directory in which to build the database (default: next to the data directory)"},
			&cli.StringFlag{Name: "initial-advertise-peer-urls", Usage: "this member's peer URLs (default: chosen at its first start)"},
		}, slices.DeleteFunc(restoreFlags(), func(f cli.Flag) bool { return !slices.Contains(ofMember, f.Names()[0]) }), backupPlaceFlags()),
		Action: func(c *cli.Context) error { return restore(c, version) },
	}
}

func restore(c *cli.Context, version string) (err error) {
	r := &backupRestore{c: c}
	if r.config, err = readConfigRestore(c, &r.result); err != nil {
		return err
	}
	source, cluster := c.String("from"), c.String("cluster")
	switch {
	case r.config != nil:
		cluster = cmp.Or(cluster, r.config.doc.Value("cluster-name"))
	case c.NArg() > 1, c.NArg() == 1 && (c.Args().First() == "" || cmdline.IsOnCommandLine(c, "from")):
		return cmdline.NewUsageError(errors.New("limpet restore takes one source, such as PLACE or PLACE/latest; " +
			"flags after -- need --config-file"))
	case c.NArg() == 1:
		source = c.Args().First()
	}
	if r.board, err = findBoard(c); err != nil {
		return err
	}
	r.cfg = restoreConfig(c, version)
	if r.board != nil {
		return r.board.Run(c, func() error { return r.restoreFrom(source, cluster) })
	}
	return cmdline.CancelOnSignal(func(*cli.Context) error { return r.restoreFrom(source, cluster) })(c)
}

func (r *backupRestore) restoreFrom(source, cluster string) error {
	c := r.c
	if isFileSource(source, source != c.String("from")) {
		for _, name := range []string{"at", "rev", "files", "cluster", "member", "config-file"} {
			if c.IsSet(name) {
				return fmt.Errorf("--%s needs a continuous backup, but %s is a single file", name, source)
			}
		}
		return restoreFile(c, r.cfg, r.board.snapshotPath(source), r.board)
	}
	r.source, r.cluster = source, cluster
	if err := r.readFlags(); err != nil {
		return err
	}
	if r.board != nil {
		r.cluster = cmp.Or(cluster, r.board.Config.ClusterName)
	}
	return withLines(c, source, r.cluster, r.run)
}

// backupRestore is a run of limpet restore.
type backupRestore struct {
	c      *cli.Context
	cfg    server.Config
	target archive.Target
	roots  []string // of the files to restore
	keys   archive.RecoveryKeys
	config *configRestore    // nil without --config-file
	old    *archive.Settings // of the member that is restored; nil if the backup has none
	board  *board            // nil unless the installed member is replaced
	result restoreResult

	source, cluster string // the backup destination, and the chosen cluster in it; each may be empty
}

// readFlags returns the errors that need no look at the backup.
func (r *backupRestore) readFlags() (err error) {
	c := r.c
	if r.roots, err = absolutePaths(c.String("files")); err != nil {
		return err
	}
	switch r.target.Revision = c.Int64("revision"); {
	case c.IsSet("at") && c.IsSet("revision"):
		return errors.New("--at and --rev are both given; give one")
	case c.IsSet("revision") && r.target.Revision < 1:
		return cmdline.InvalidValue("rev", c.String("revision"), "1 or more")
	case c.IsSet("at"):
		// Whether it is in the future depends on the backup: a board with a new card may not know the date yet.
		if r.target.Time, err = cmdline.ParseTime(c.String("at"), time.Now()); err != nil {
			return fmt.Errorf("--at: %w", err)
		}
		if r.target.Time.UnixMilli() <= 0 {
			return cmdline.InvalidValue("at", c.String("at"), "a time after 1970")
		}
	}
	if r.keys, err = readRecoveryKeys(c); err != nil {
		return err
	}

	needsDataDir := len(r.roots) == 0 || c.IsSet("at")
	switch {
	case r.cfg.DataDir == "" && r.config == nil && needsDataDir:
		return fmt.Errorf("%w, and run:\n    %s", noDataDirError(c), r.installLine())
	case r.cfg.DataDir == "", r.config != nil, r.board != nil:
		return nil
	}
	return r.checkDataDir()
}

func (r *backupRestore) checkDataDir() error {
	if err := server.MayRestore(r.cfg, bumpOf(r.c).by); err != nil {
		return err
	}
	return server.MayMake(r.cfg.DataDir)
}

func noDataDirError(c *cli.Context) error {
	return fmt.Errorf("%s needs --data-dir, the new data directory; for a new disk, see limpet help failed-node",
		cmdline.CommandPath(c))
}

func absolutePaths(list string) (paths []string, err error) {
	paths = cmdline.SplitList(list)
	for i := 0; i < len(paths) && err == nil; i++ {
		paths[i], err = filepath.Abs(paths[i])
	}
	return paths, err
}

func (r *backupRestore) run(place string, lines []*archive.Line) (err error) {
	r.source = place
	line := lines[0]
	if len(lines) > 1 {
		line = r.lastLine(lines)
	}
	if err := r.board.checkOwn(r.c, line, lines); err != nil {
		return err
	}
	if line == nil {
		return fmt.Errorf("%s has the backups of %d clusters; choose one with --cluster:%s",
			place, len(lines), backupplace.LinesText(lines))
	}
	line.Keys = r.keys
	if err := r.checkTime(line); err != nil {
		return err
	}
	if err := r.restoreSettings(line); err != nil {
		return err
	}
	switch {
	case r.cfg.DataDir == "":
		err = r.restoreFiles(line, r.target.Revision)
	case r.result.KeptData != "":
		err = r.restoreAroundData(line)
	default:
		err = r.restoreMember(line)
	}
	switch {
	case errors.Is(err, archive.ErrNotInBackup) && len(lines) > 1:
		return fmt.Errorf("%w in cluster %s; choose another one with --cluster:%s",
			err, line.Cluster(), backupplace.LinesText(lines))
	case errors.Is(err, archive.ErrNotInBackup):
		return fmt.Errorf("%w; it has:%s", err, backupplace.LinesText(lines))
	case err != nil:
		return err
	case r.cfg.DataDir == "" && len(r.result.Files) == 0:
		return fmt.Errorf("the backup has no files at %s", strings.Join(r.roots, ", "))
	case r.c.String("output") == "json":
		return printer.JSON(r.c.App.Writer, r.result)
	case r.board == nil: // a board has printed this before its question
		r.print(r.c.App.Writer, "restored")
	}
	if r.result.Restored == nil {
		return nil
	}
	if os.Getenv("INSTALL_LIMPET_BRIEF") != "" { // install.sh starts the member, and says what comes next
		printRevisionNotes(r.c.App.Writer, r.result.Notes, r.result.Warnings)
		return nil
	}
	return printRestored(r.c, r.cfg, *r.result.Restored, r.board != nil)
}

// checkTime refuses an --at that is later than both the clock and the backup.
func (r *backupRestore) checkTime(line *archive.Line) error {
	if r.target.Time.IsZero() {
		return nil
	}
	var newest time.Time
	for _, held := range line.Summary().Ranges {
		if end := held.ToTime.Add(time.Second); end.After(newest) { // momentText rounds up
			newest = end
		}
	}
	if _, err := cmdline.ParsePastTime(r.c.String("at"), time.Now(), newest); err != nil {
		return fmt.Errorf("--at: %w. The backup has:%s", err, backupplace.LinesText([]*archive.Line{line}))
	}
	return nil
}

// restoreMember makes the member last, so that the command can be repeated after any failure.
func (r *backupRestore) restoreMember(line *archive.Line) (err error) {
	c := r.c
	folder, err := openImportFolder(r.cfg.DataDir, c.String("temp-dir"), "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, folder.close()) }()
	progress := printer.NewProgressLine("reading")
	line.Progress = progress.Update
	moment, err := line.Restore(c.Context, r.target, folder.database())
	if progress.Clear(); err != nil {
		return err
	}
	if n := r.board.revisionsAfter(c.Context, line, moment.Newest); n > 0 && moment.Revision == moment.Newest {
		r.result.warn("the backup is behind this node: the restore drops the last " + plural.Count(n, "revision"))
	}
	restoring := restoringOf(c, folder.database())
	if r.config != nil {
		if err := r.config.checkSite(c, r.cfg, &restoring); err != nil {
			return err
		}
	}
	filesRev := moment.Revision
	if r.target == (archive.Target{}) {
		filesRev = 0 // files may be ahead of the segments
	}
	if err := r.restoreFiles(line, filesRev); err != nil {
		return err
	}
	if r.config != nil {
		if err := r.config.write(); err != nil {
			return err
		}
	}
	if err := r.restoreK3sKeys(line, folder.database()); err != nil {
		return err
	}
	restoring.IsBuilt, restoring.From, restoring.Site.Earlier = true, line.Cluster(), line.Ancestors()
	if r.old != nil {
		restoring.AutoTLSSecret = r.old.AutoTLSSecret
	}
	if r.old != nil && r.config != nil {
		restoring.BackupValues = r.old.BackupValues
	}
	restoring.Earlier.Backups = append(restoring.Earlier.Backups, line.Place())
	r.result.From = &moment
	var source strings.Builder
	r.print(&source, "read")
	restored, err := r.board.makeMember(c, r.cfg, restoring, source.String())
	if r.config != nil {
		restored.OldBackup = nil // the configuration file has what the operator wants
	}
	r.result.Restored = &restored
	r.checkK3sCertificates()
	if err == nil && r.board != nil && r.board.missingK3sToken != nil {
		r.addK3sFiles(line, filesRev)
	}
	if err == nil && r.config != nil {
		setup.WarnOfMemberSettings(c, r.config.file) // the settings are the newest, but k3s's files may be older
	}
	return err
}

func (r *backupRestore) print(w io.Writer, verb string) {
	if m := r.result.From; m != nil {
		_, _ = fmt.Fprintf(w, "%s revision %d of cluster %s: %s, last changed %s\n",
			verb, m.Revision, m.Cluster, plural.Count(m.Keys, "key"), backupplace.MomentText(m.Time))
		if at := r.target.Time; !at.IsZero() && m.Revision == m.Newest {
			_, _ = fmt.Fprintf(w, "warning: this is the newest state: the backup has no change after %s\n", cmdline.TimeText(at))
		}
		if m.InGap {
			_, _ = fmt.Fprintf(w, "this point is in a gap of the backup: "+
				"leases, users and v2 keys are from revision %d\n", m.RecordsRevision)
		}
		for _, p := range m.Problems {
			_, _ = fmt.Fprintf(w, "warning: %s\n", p)
		}
		if r.target == (archive.Target{}) && m.Newest > m.Revision {
			_, _ = fmt.Fprintf(w, "warning: the cluster had reached revision %d, but the backup is incomplete\n",
				m.Newest)
		}
	}
	details := program.Details(r.c, w)
	if n := len(r.result.Files); n > 0 && program.IsBrief(r.c) {
		_, _ = fmt.Fprintf(w, "restored %s\n", plural.Count(n, "file"))
	}
	for _, path := range r.result.Files {
		_, _ = fmt.Fprintf(details, "restored %s\n", printer.Printable(path))
	}
	for _, path := range r.result.MissingFiles {
		_, _ = fmt.Fprintf(w, "warning: the backup does not have %s\n", path)
	}
	if len(r.result.OtherFiles) > 0 {
		_, _ = fmt.Fprintf(w, "these files were not restored; use limpet restore --cluster %s --files PATHS:\n", r.result.From.Cluster)
	}
	for _, path := range r.result.OtherFiles {
		_, _ = fmt.Fprintf(w, "  %s\n", printer.Printable(path))
	}
	r.result.printSettings(w, details)
}
