package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/backup/encryption"
	"limpet/cli/cmd/setup"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/copies"
	"limpet/cli/copies/backupplace"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/internal/finding"
	"limpet/server/settings"
)

// Command returns limpet backup.
func Command() *cli.Command {
	commands := cmdline.AllCancelOnSignal(
		backupDisableCommand(),
		backupStatusCommand(),
		backupFlagsCommand(),
		cmdline.Declare(cmdline.Harmless, &cli.Command{
			Name: "list", ArgsUsage: "[PLACE]", Usage: "list the clusters and generations in a backup",
			Description: "The command needs neither a member nor the recovery key.",
			Flags:       copies.BackupPlaceFlags(), Action: withPlace(listBackup),
		}),
		cmdline.Declare(cmdline.Harmless, &cli.Command{
			Name: "verify", ArgsUsage: "[PLACE]", Usage: "read a whole backup, and check it",
			Description: "Checks the hash of each object, and restores the newest state into a temporary file. It\n" +
				"lists the included files, and the revisions that need another key. If the recovery key is\n" +
				"not given, it checks only the hashes of an encrypted backup. It exits with 1 if anything\n" +
				"is corrupt or missing. On a member, it checks that member's cluster, and fails for a\n" +
				"destination that the cluster has left. --cluster checks any cluster in any destination.",
			Flags:  append(copies.BackupPlaceFlags(), recoverykey.Flag(), cmdline.TempFlag(), connect.DataDirFlag()),
			Action: withPlace(verifyBackup),
		}),
		&cli.Command{
			Name: "key", Usage: "generate the keys for an encrypted backup",
			Description: "The command prints a recovery key, which decrypts the backup, and a public key, which the\n" +
				"members use to encrypt the backup. The command does not store either key. Keys from age-keygen\n" +
				"also work.",
			Flags: []cli.Flag{printer.OutputFlag()}, Action: printBackupKey,
		},
		&cli.Command{
			Name: "send-files", Usage: "send the --backup-include files to the member for upload",
			Description: "The member has no permission to read these files. This command runs as root, encrypts\n" +
				"them, and asks the member to upload any changes. An installed service runs the command\n" +
				"regularly.",
			Flags: []cli.Flag{
				connect.DataDirFlag(),
				&cli.StringFlag{Name: "backup-include", EnvVars: []string{"LIMPET_BACKUP_INCLUDE"},
					Usage: "paths, comma-separated; may be repeated (default: the installed member's)"},
				&cli.StringFlag{Name: "backup-public-key", EnvVars: []string{"LIMPET_BACKUP_PUBLIC_KEY"},
					Usage: "public key of the backup (default: the installed member's key)"},
				printer.OutputFlag(),
			},
			Action: sendBackupFiles,
		},
		cmdline.Declare(cmdline.Rare, &cli.Command{
			Name: "accept", Usage: "keep this member's data, even though it has diverged from its backup",
			Description: "A member that runs from an old disk image or a cloned disk finds changes in its backup\n" +
				"that it did not make. It then starts a second backup, and limpet doctor reports data-older or\n" +
				"second-writer. To keep the member's data, run this command on its node, as root. The command\n" +
				"clears the finding, and deletes nothing. It also clears backup-lost, which reports that the\n" +
				"backup destination was emptied.",
			Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: acceptData,
		}),
		cmdline.Declare(cmdline.Rare, &cli.Command{
			Name: "end", Usage: "make the cluster forget its backup and the backup's key",
			Description: "To turn the backup off, use limpet backup disable. This command also ends the\n" +
				"encryption. First remove --backup and --backup-public-key from all members, and restart them.\n" +
				"Then run this command on one node, as root. Nothing is deleted from the backup destination.",
			Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: endBackup,
		}),
	)
	return cmdline.Declare(cmdline.IgnoresBadOutput, &cli.Command{
		Name: "backup", Usage: "set up, show and check the continuous backup",
		Subcommands: slices.Insert(commands, 0, backupEnableCommand()), // change.Node handles its signals
		Description: "After limpet backup enable PLACE, a cluster uploads each change to a directory or a bucket\n" +
			"within seconds. limpet restore provides point-in-time recovery from that backup.",
	})
}

// placeOptions has the flags of the subcommands that read a backup: list, status and verify.
type placeOptions struct {
	*copies.Options
	place, cluster string // each may be empty
}

// withPlace returns the action of a subcommand that takes PLACE as its argument, or in --place.
func withPlace(do func(*cli.Context, placeOptions) error) cli.ActionFunc {
	return copies.WithArgumentOrFlag("place", 0, func(c *cli.Context, args []string) error {
		opts := placeOptions{Options: copies.ReadOptions(c), cluster: c.String("cluster")}
		if len(args) > 0 {
			opts.place = args[0]
		}
		if c.Args().Present() && opts.place == "" {
			return errEmptyPlace
		}
		return do(c, opts)
	})
}

var errEmptyPlace = errors.New("PLACE is empty: give a directory, or s3://bucket/prefix")

// backupList is the JSON form of limpet backup list and verify.
type backupList struct {
	Place    string          `json:"place"`
	Clusters []backupCluster `json:"clusters"`
}

type backupCluster struct {
	backup.Summary
	Restored *backup.Moment `json:"restored,omitempty"` // by verify, as are the fields below
	Files    []string       `json:"files,omitempty"`
	// HasK3sToken says whether one of the files is the token for the restored data; nil if that is not k3s's.
	HasK3sToken *bool `json:"has_k3s_token,omitempty"`
	// LacksSecretsKey means that neither the data nor a file has the key of k3s's --secrets-encryption.
	LacksSecretsKey bool `json:"lacks_k3s_secrets_key,omitempty"`
}

func listBackup(c *cli.Context, opts placeOptions) error {
	return withLines(c.Context, opts, opts.place, opts.cluster, func(place string, lines []*backup.Line) error {
		list := backupList{Place: place}
		for _, l := range lines {
			if err := l.ListFrom(c.Context, 0); err != nil {
				return err
			}
			list.Clusters = append(list.Clusters, backupCluster{Summary: l.Summary()})
		}
		if opts.IsJSON {
			return printer.JSON(opts.Out, list)
		}
		for i, s := range list.Clusters {
			if i > 0 {
				_, _ = fmt.Fprintln(opts.Out)
			}
			printSummary(opts, opts.Out, s.Summary)
			if err := printGenerations(opts.Out, s.Generations); err != nil {
				return err
			}
		}
		return nil
	})
}

func printGenerations(w io.Writer, all []backup.Generation) error {
	t := printer.Table{{"GENERATION", "BEGAN", "REVISIONS", "BASE", "SEGMENTS", "THEIR SIZE"}}
	for _, g := range all {
		base := "incomplete"
		if g.HasBase {
			base = printer.SizeText(g.BaseBytes)
		}
		t.Add(fmt.Sprint(g.Number), backupplace.MomentText(g.FromTime), fmt.Sprintf("%d to %d",
			g.From, g.To), base, fmt.Sprint(g.Segments), printer.SizeText(g.SegmentBytes))
	}
	return t.Print(w)
}

func acceptData(c *cli.Context) error {
	admin, before, err := setup.AskLocalMember(c)
	if err != nil {
		return err
	}
	if err := admin.AcceptData(c.Context); err != nil {
		return err
	}

	text := "the loss of the earlier restore points is accepted"
	hasDiverged := func(f finding.Finding) bool {
		return f.Member == before.Name && (finding.DataOlder.Matches(f) || finding.SecondWriter.Matches(f))
	}
	if !slices.ContainsFunc(before.Findings, finding.BackupLost.Matches) ||
		slices.ContainsFunc(before.Findings, hasDiverged) {
		text = "the member's data is accepted; the other backup is kept, see limpet backup list"
	}
	return program.DialogOf(c).PrintResult(map[string]bool{"accepted": true}, "%s\n", text)
}

func endBackup(c *cli.Context) error {
	admin, before, err := setup.AskLocalMember(c)
	if err != nil {
		return err
	}
	if err := admin.EndBackup(c.Context); err != nil {
		return err
	}
	if b := before.Backup; b != nil && b.PublicKey != "" {
		_, _ = fmt.Fprintf(c.App.ErrWriter, "warning: the cluster no longer stores the backup's public key. "+
			"To keep encrypting snapshots, give each member --backup-public-key %s\n", printer.Printable(b.PublicKey))
	}
	return program.DialogOf(c).PrintResult(map[string]bool{"ended": true},
		"the continuous backup has ended; nothing was deleted from its destination\n")
}

func printBackupKey(c *cli.Context) error {
	recovery, public, err := encryption.NewKey()
	if err != nil {
		return err
	}

	printer.Private(c.App.Writer)
	return program.DialogOf(c).PrintResult(map[string]string{"recovery_key": recovery, "public_key": public},
		"# Store this recovery key off this machine, for example in a password manager.\n"+
			"# limpet keeps no copy, and the backup cannot be read without it.\n%s\n"+
			"# Then give all members this setting to enable encryption:\n# --backup-public-key %s\n",
		recovery, public)
}

func sendBackupFiles(c *cli.Context) error {
	opts := copies.ReadOptions(c)
	cfg, err := backupplace.InstalledConfig()
	if err != nil {
		return err
	}
	if cfg.K3s || len(cfg.Backup.Include) > 0 {
		cfg.Backup = backupplace.WithFiles(c.Context, &cfg)
	}
	if c.IsSet("backup-include") {
		if cfg.Backup.Include, err = copies.AbsolutePaths(c.String("backup-include")); err != nil {
			return err
		}
	}
	if c.IsSet("backup-public-key") {
		cfg.Backup.PublicKey = c.String("backup-public-key")
	}
	bundle, missing, left, err := k3s.Installed().ReadFiles(cfg.Backup.Include)
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: run the command as root", err)
	}
	// A board without k3s sends an empty bundle. Otherwise its member would warn that nothing is handed over.
	isComplete := len(cfg.Backup.Include) > 0 && len(k3s.Installed().OtherPaths(missing)) == 0
	if err == nil && (len(bundle) > 0 || isComplete) {
		err = sendBundle(c.Context, opts, bundle, cfg.Backup.PublicKey)
	}
	if !opts.IsJSON {
		defer printLeftOut(opts.Out, left)
	}
	switch files := bundle.Files("/"); {
	case err != nil:
	case opts.IsJSON:
		err = printer.JSON(opts.Out, map[string][]string{
			"files": append([]string{}, files...), "missing": append([]string{}, missing...),
			"left_out": append(append([]string{}, left.TooLarge...), left.Others...),
		})
	case len(cfg.Backup.Include) == 0:
		_, err = fmt.Fprintln(opts.Out, "nothing to send: --backup-include is not set")
	case len(missing) > 0:
		_, err = fmt.Fprintf(opts.Out, "files in the backup: %d; not found: %s\n",
			len(files), strings.Join(missing, ", "))
	default:
		_, err = fmt.Fprintf(opts.Out, "files in the backup: %d\n", len(files))
	}
	return err
}

func printLeftOut(w io.Writer, left k3s.LeftOut) {
	for _, f := range left.Findings() {
		printFact(w, string(f.Level), "%s", f.Text)
	}
}

func sendBundle(ctx context.Context, opts *copies.Options, bundle backup.Bundle, publicKey string) error {
	dir, err := opts.FindDataDir()
	if err != nil {
		return err
	}
	return backupplace.SendFiles(ctx, dir, bundle, publicKey)
}

func backupFlagsCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name: "flags", Usage: "print the cluster's backup settings as flags",
		Description: "The command asks the member on this machine, and prints one flag on each line, or\n" +
			"nothing if the cluster has no backup.",
		Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: printBackupFlags,
	})
}

func printBackupFlags(c *cli.Context) error {
	_, r, err := setup.AskLocalMember(c)
	if err != nil {
		return err
	}
	flags := []string{}
	for name, value := range settings.ClusterBackupFlags(r) {
		flags = append(flags, "--"+name+"="+value)
	}
	slices.Sort(flags)
	if c.String("output") == "json" {
		return printer.JSON(c.App.Writer, flags)
	}
	for _, flag := range flags {
		if _, err := fmt.Fprintln(c.App.Writer, printer.Printable(flag)); err != nil {
			return err
		}
	}
	return nil
}

// withLines calls do with the lines of a place, at least one. If cluster is not empty, it selects one;
// with a dot at its end, the newest history of that cluster.
func withLines(
	ctx context.Context, opts placeOptions, from, cluster string, do func(place string, lines []*backup.Line) error,
) error {
	place, err := opts.OpenBackup(ctx, from, cluster)
	if err != nil {
		return err
	}
	defer place.Close()
	if err := place.Select(cluster); err != nil {
		return err
	}
	return do(place.Name, place.Lines)
}
