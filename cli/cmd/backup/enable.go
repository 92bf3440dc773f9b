package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/backup/encryption"
	"limpet/backup/place"
	"limpet/cli/change"
	"limpet/cli/cmdline"
	"limpet/cli/copies"
	"limpet/cli/copies/backupplace"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/cluster/kubeservers"
	"limpet/cluster/report"
	"limpet/internal/finding"
	"limpet/internal/wait"
	"limpet/server/admin"
	"limpet/server/settings"
	"limpet/server/sharedbackup"
)

// placeTimeout limits the trial of a place, and the wait for a member that ships nothing.
const placeTimeout = time.Minute

func backupEnableCommand() *cli.Command {
	return &cli.Command{
		Name: "enable", ArgsUsage: "PLACE",
		Usage: "set up and test an encrypted backup, including the k3s token and certificates",
		Description: "PLACE is the backup destination: a directory or a bucket. The command tests it, prints a new\n" +
			"recovery key, restarts the installed member, and tests a restore into a temporary file. Run\n" +
			"the command once, on any node. All members, including those that join later, get the same\n" +
			"settings. If the cluster already has a key, that key is kept. A backup in another destination\n" +
			"ends. If this node's settings stay the same, the command only tests, and restarts nothing.\n\n" +
			"    sudo limpet backup enable /mnt/nas/limpet\n" +
			"    sudo limpet backup enable 's3://boards/kitchen?endpoint=https://s3.example.org'\n\n" +
			"The command stores a bucket's credentials for the service. It reads them from the flags, AWS_\n" +
			"variables or root's ~/.aws/credentials. If it finds none, it prompts for them.\n\n" +
			"It refuses a destination in which an unrelated cluster has this cluster's name.\n\n" +
			"Without a service, give --data-dir. All members then use the backup flags of that member.\n" +
			"The command creates a missing directory, and waits until a member has uploaded the data.",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "place", Usage: "the `PLACE`, instead of the argument"},
			&cli.StringFlag{Name: "out", Aliases: []string{"key-out"}, TakesFile: true,
				Usage: "write a new recovery key to this `FILE`, which must not be on the data's disk; " +
					"if the file already has a key, that key is used"},
			recoverykey.Flag(),
			&cli.StringFlag{Name: "backup-public-key",
				Usage: "encrypt with this public key from limpet backup key; the command then skips the test restore"},
			&cli.StringFlag{Name: "backup-include", Usage: "extra paths to back up, comma-separated; may be repeated"},
			&cli.BoolFlag{Name: "force", Usage: "restart the member even if that makes the cluster unavailable"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only say whether the command would change the backup's settings"},
			&cli.StringFlag{Name: "data-dir", Usage: "data directory of a member that runs without a service"},
			cmdline.TempFlag(), program.VerboseFlag(), printer.OutputFlag(),
		}, serverflags.S3KeyFlags()...),
		Action: copies.WithArgumentOrFlag("place", 1, func(c *cli.Context, args []string) error {
			if args[0] == "" {
				return errEmptyPlace
			}
			if c.IsSet("data-dir") {
				return shareOwnFlags(c, args[0])
			}
			node, err := change.FindNode()
			if node == nil || node.Service == nil || os.Geteuid() != 0 {
				return cmp.Or(err, errors.New("this command changes an installed service: run it with sudo on a "+
					"node. Without a service, run limpet server --backup PLACE; see limpet help backup"))
			}
			opts := readEnableOptions(c, args[0])
			e := &backupEnabler{opts: opts, out: opts.TextWriter(), place: args[0]}
			return node.Run(c, func() error { return e.run(c.Context) })
		}),
	}
}

// enableOptions has the flags of limpet backup enable for an installed member.
type enableOptions struct {
	*copies.Options
	keyOut     string
	publicKey  string
	include    string
	hasInclude bool
	force      bool
	isDryRun   bool
}

// readEnableOptions takes AWS's variables for the endpoint of dest, unless a flag or dest itself has one.
func readEnableOptions(c *cli.Context, dest string) enableOptions {
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	hasEndpoint := c.IsSet("s3-endpoint") || strings.Contains(dest, "endpoint=")
	if place.IsBucket(dest) && endpoint != "" && !hasEndpoint {
		_ = c.Set("s3-endpoint", endpoint) // the flag takes any text
	}

	return enableOptions{
		Options:    copies.ReadOptions(c),
		keyOut:     c.String("key-out"),
		publicKey:  c.String("backup-public-key"),
		include:    c.String("backup-include"),
		hasInclude: c.IsSet("backup-include"),
		force:      c.Bool("force"),
		isDryRun:   c.Bool("dry-run"),
	}
}

// backupEnabler is a run of limpet backup enable.
//
// Invariant: the user has a new recovery key before any setting names its public key, and only a key that the user
// names replaces the one in use. So no failure leaves a backup that nobody can read.
type backupEnabler struct {
	opts   enableOptions
	out    io.Writer
	change *change.Change
	old    settings.Config // of the installed member
	report *report.Report  // the latest one

	hasUnusedFlag bool // the configuration file has an interval or a retention that is not in force
	isUnchanged   bool // the cluster and this member already have the settings that the command asks for

	place   string
	store   place.S3
	objects place.Objects
	files   backup.Bundle

	publicKey string
	keys      encryption.RecoveryKeys // nil: the user has given none, and none was made
	newKey    string                  // the recovery key, if this run has made it
}

func (e *backupEnabler) run(ctx context.Context) error {
	defer func() {
		if e.objects != nil {
			e.objects.Close()
		}
	}()
	for _, step := range []func(context.Context) error{e.begin, e.chooseKey, e.includeFiles, e.openPlace, e.apply} {
		if err := step(ctx); err != nil {
			return err
		}
	}

	result := enableResult{backupList{e.place, []backupCluster{}}, !e.isUnchanged}
	if e.isUnchanged {
		_, _ = fmt.Fprintln(e.out, "no change: the cluster already has this backup")
	} else if e.opts.isDryRun {
		_, _ = fmt.Fprintln(e.out, "would enable the backup in", e.place)
	}
	if e.opts.isDryRun {
		return e.opts.PrintResult(result, "nothing was changed (--dry-run)\n")
	}

	proof, err := e.prove(ctx)
	if err != nil {
		return fmt.Errorf("the backup is set up, but not verified: %w. Keep the recovery key, "+
			"and run this command again with --recovery-key-file", err)
	}
	printFact(e.opts.Details(e.out), "files", "%d from this node", len(e.files.Files("/")))
	proof.printChecks(e.out)
	if from := k3s.Installed().Source(k3s.Member{Config: &e.old}); from.Kind != "" {
		printFact(e.out, "warning", "this backup lacks k3s's data, which is in %v; limpet k3s setup migrates it", from)
	}
	for _, f := range e.report.Findings.Problems() {
		if f.Topic == finding.Backup && f.Level == finding.Warning {
			printFact(e.out, "warning", "%s", printer.Printable(f.Text))
		}
	}
	result.Clusters = []backupCluster{proof}
	return e.opts.PrintResult(result, "backup in %s: enabled\n", e.place)
}

// enableResult is what limpet backup enable prints as JSON for an installed member.
type enableResult struct {
	backupList
	Changed bool `json:"changed"` // a dry run says whether a real one would change something
}

// apply gives the member its flags, and orders the cluster to use them. It restarts the member only for a change, or
// if the member's backup fails.
func (e *backupEnabler) apply(ctx context.Context) error {
	var own report.MemberReport
	ending := map[string]bool{}
	for _, m := range e.report.Members {
		if m.ID == e.report.Member {
			own = m
		}
		// Package change warns of the end of shared settings.
		if m.Backup != nil && m.Backup.FullPlace != e.place && m.Health != nil && !m.Health.SharesBackup {
			ending[m.Backup.Place] = true
		}
	}
	isInUse := own.Backup != nil && own.Backup.FullPlace == e.place && own.Backup.Error+own.Backup.Warning == ""
	if isInUse && e.needsNoFlags() {
		e.isUnchanged = true
		return nil
	}
	works := isInUse || own.Backup == nil
	restarts := !works || !e.change.IsBackupInEffect()
	e.isUnchanged = isInUse && !restarts && e.clusterHasKeys()
	if e.opts.isDryRun {
		return nil
	}

	if restarts {
		options := change.Options{Restart: true, Force: e.opts.force}
		if err := e.change.TryBackup(ctx, options); err != nil {
			return err
		}
		for place := range ending {
			printFact(e.out, "warning", change.EndsBackupText, printer.Printable(place))
		}
		if err := e.handOutKey(ctx); err != nil {
			return err
		}
		if err := e.change.Apply(ctx, options); err != nil {
			return fmt.Errorf("%w. Keep the recovery key, and run this command again with --recovery-key-file", err)
		}
	}
	if err := admin.Of(e.old.DataDir).ShareBackup(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("the other members may lack the new settings: %w. Keep the recovery key, "+
			"and run this command again", err)
	}
	return nil
}

// needsNoFlags reports whether the member has all that the command asks for from its cluster. A member for k3s finds
// the files to include by itself.
func (e *backupEnabler) needsNoFlags() bool {
	shared := sharedbackup.Stored(&e.old, e.change.Service.Config)
	hasFiles := e.old.K3s && !e.opts.hasInclude
	hasNoFlags := shared.Own.Place+shared.Own.PublicKey == "" && !e.hasUnusedFlag
	return hasFiles && hasNoFlags && e.clusterHasKeys() && !e.opts.S3.HasTimeout
}

// clusterHasKeys reports whether the members already share the public key and the bucket's credentials of this run.
func (e *backupEnabler) clusterHasKeys() bool {
	next := e.old
	next.Backup.Place = e.place
	next.Snapshots.S3 = e.store
	shared := sharedbackup.Stored(&e.old, e.change.Service.Config)
	return shared.PublicKey == e.publicKey && shared.Bucket == sharedbackup.OwnSettings(&next).Bucket
}

// begin reads the settings, and asks the cluster for those that it remembers.
func (e *backupEnabler) begin(ctx context.Context) (err error) {
	e.change, err = change.Begin(change.InstalledFile(), e.opts.Details(e.out), e.opts.Err)
	if err != nil {
		return err
	}
	if e.old, err = backupplace.InstalledConfig(); err != nil {
		return err
	}
	if e.report, err = admin.Of(e.old.DataDir).Report(ctx); err != nil || e.report.Leader == "" {
		return errors.New("the member is not serving, so the cluster's backup key is unknown: run limpet doctor")
	}
	_, inFile, _ := e.change.Read() // InstalledConfig has returned the error
	// A board with a shorter retention would remove what the others keep.
	for _, name := range []string{"backup-interval", "backup-generation", "backup-retention"} {
		// A value in the file that the member does not use has been replaced by the cluster's.
		inUse := e.old.Backup.Flags()[name]
		if inUse != inFile.Backup.Flags()[name] {
			e.hasUnusedFlag = e.hasUnusedFlag || e.change.Value(name) != ""
			e.change.Unset(name)
		}
		value := cmp.Or(settings.ClusterBackupFlags(e.report)[name], inUse)
		if value != "" && e.change.Value(name) == "" {
			e.change.Set(name, value)
		}
	}
	return nil
}

func (e *backupEnabler) includeFiles(context.Context) error {
	more, err := copies.AbsolutePaths(e.opts.include)
	if err != nil {
		return err
	}
	paths := slices.Concat(e.old.Backup.Include, kubeservers.K3sFiles, more)
	paths = slices.Compact(slices.Sorted(slices.Values(paths)))
	e.change.Set("backup-include", strings.Join(paths, ","))
	d := k3s.Installed()
	files, missing, left, err := d.ReadFiles(d.WithBackupPaths(paths, true))
	printLeftOut(e.out, left)
	for _, path := range d.OtherPaths(missing) {
		if slices.Contains(more, path) {
			return fmt.Errorf("--backup-include names %s, which does not exist", path)
		}
		printFact(e.out, "warning",
			"%s does not exist; limpet config set --restart --backup-include corrects the list", path)
	}
	e.files = files
	return err
}

// prove sends the files, and reads the backup from this board.
func (e *backupEnabler) prove(ctx context.Context) (proof backupCluster, _ error) {
	name, err := e.awaitBase(ctx)
	if err != nil {
		return proof, err
	}
	if err := backupplace.SendFiles(ctx, e.old.DataDir, e.files, e.publicKey); err != nil {
		return proof, err
	}
	lines, err := backup.Lines(ctx, e.objects, strings.TrimLeft(e.report.Cluster, "0"))
	lines = slices.DeleteFunc(lines, func(l *backup.Line) bool { return name != "" && l.Cluster() != name })
	if len(lines) == 0 {
		return proof, cmp.Or(err, errors.New("this node cannot see the backup; mount the same disk on all nodes"))
	}
	line := lines[len(lines)-1]
	line.Keys = e.keys
	proof, err = verifyLine(ctx, line, e.opts.TempDirOrDefault())
	if errors.Is(err, encryption.ErrNoKey) || err == nil && !proof.Encrypted {
		err = errors.New("another node still uploads without this key; " +
			"run this command there with --backup-public-key " + e.publicKey)
	}
	return proof, err
}

// awaitBase waits until a member has shipped all data to the place, for as long as that makes progress.
// It returns the member's line.
func (e *backupEnabler) awaitBase(ctx context.Context) (line string, _ error) {
	progress := printer.NewProgressLine("uploading")
	defer progress.Clear()
	shipped, reason := int64(0), "no member uploads it; see limpet doctor"
	for since := time.Now(); time.Since(since) < placeTimeout; {
		if !wait.Sleep(ctx.Done(), 250*time.Millisecond) {
			return "", context.Cause(ctx)
		}
		report, err := admin.Of(e.old.DataDir).Report(ctx)
		if err != nil {
			return "", err
		}
		e.report = report
		for _, m := range report.Members {
			switch b := m.Backup; {
			case b == nil || b.FullPlace != e.place:
			case e.publicKey != "" && m.Health != nil && !m.Health.MayUseBackupKey(e.publicKey):
				// It has not heard of the order yet.
			case b.Shipping && b.Revision > 0 && !b.SendsBase:
				return b.Line, nil
			case b.Error != "":
				reason = m.Name + ": " + b.Error
			case b.SendsBase:
				shipped, since = b.Bytes, time.Now()
			}
		}
		progress.Update(shipped, 0)
	}
	return "", errors.New(reason)
}
