package copies

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/archive"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/internal/backupplace"
	"limpet/cli/internal/k3s"
	"limpet/cli/internal/program"
	"limpet/cli/internal/recoverykey"
	"limpet/cli/internal/setup"
	"limpet/cli/printer"
	"limpet/server"
)

// BackupCommand returns limpet backup.
func BackupCommand() *cli.Command {
	commands := cmdline.AllCancelOnSignal(
		backupEnableCommand(),
		backupStatusCommand(),
		backupFlagsCommand(),
		&cli.Command{
			Name: "list", Usage: "list the clusters and generations in a backup",
			Description: "The command needs neither a member nor the recovery key.",
			Flags:       backupPlaceFlags(), Action: listBackup,
		},
		&cli.Command{
			Name: "verify", Usage: "read a whole backup, and check it",
			Description: "The command compares the hash of each object, and restores the newest moment into a\n" +
				"temporary file. It names the included files, and the revisions that need another key.\n" +
				"Of an encrypted backup without its recovery key, it checks the hashes only. It exits\n" +
				"with 1 if something is damaged or missing.",
			Flags: append(backupPlaceFlags(), recoverykey.Flag(), cmdline.TempFlag()), Action: verifyBackup,
		},
		&cli.Command{
			Name: "key", Usage: "make the keys for an encrypted backup",
			Description: "The command prints a recovery key, which reads the backup, and a public key, which the\n" +
				"members need to write it. It stores neither. Keys of age-keygen work, too.",
			Flags: []cli.Flag{printer.OutputFlag()}, Action: printBackupKey,
		},
		&cli.Command{
			Name: "send-files", Usage: "hand the files of --backup-include to the member",
			Description: "The member may not read these files. The command runs as root, encrypts them, and has\n" +
				"the member ship them if they have changed. An installed service runs it regularly.",
			Flags: []cli.Flag{
				connect.DataDirFlag(),
				&cli.StringFlag{Name: "backup-include", EnvVars: []string{"LIMPET_BACKUP_INCLUDE"}, Usage: "files and folders, comma-separated (default: those of the installed member)"},
				&cli.StringFlag{Name: "backup-public-key", EnvVars: []string{"LIMPET_BACKUP_PUBLIC_KEY"}, Usage: "public key of the backup (default: that of the installed member)"},
				printer.OutputFlag(),
			},
			Action: sendBackupFiles,
		},
		&cli.Command{
			Name: "accept", Usage: "keep this member's data, although its backup had other changes",
			Description: "A member that runs on an old image or a cloned card finds changes in its backup that are\n" +
				"not its own. It begins another backup beside that one, and limpet doctor reports data-older\n" +
				"or second-writer. If the member's data is what you want, run this command on its board,\n" +
				"as root. It ends the finding, and deletes nothing.",
			Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: acceptData,
		},
		&cli.Command{
			Name: "end", Usage: "make the cluster forget its continuous backup",
			Description: "A cluster remembers its backup: it goes on with it, or warns that it has stopped. To end it,\n" +
				"remove --backup from all members and restart them. Then run this command on one board,\n" +
				"as root. The place keeps what it has.",
			Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: endBackup,
		},
	)
	return &cli.Command{
		Name: "backup", Usage: "set up, show and check the continuous backup", Subcommands: commands,
		Description: "After limpet backup enable PLACE, a cluster ships each change to a folder or a bucket\n" +
			"within seconds. limpet restore brings back any moment of it.",
	}
}

// backupList is the JSON form of limpet backup list and verify.
type backupList struct {
	Place    string          `json:"place"`
	Clusters []backupCluster `json:"clusters"`
}

type backupCluster struct {
	archive.Summary
	Restored *archive.Moment `json:"restored,omitempty"` // by verify, as are the fields below
	Files    []string        `json:"files,omitempty"`
	// HasK3sToken says whether one of the files is the token for the restored data; nil if that is not k3s's.
	HasK3sToken *bool `json:"has_k3s_token,omitempty"`
}

func listBackup(c *cli.Context) error {
	return withLines(c, c.String("from"), c.String("cluster"), func(place string, lines []*archive.Line) error {
		list := backupList{Place: place}
		for _, l := range lines {
			if err := l.ListFrom(c.Context, 0); err != nil {
				return err
			}
			list.Clusters = append(list.Clusters, backupCluster{Summary: l.Summary()})
		}
		if c.String("output") == "json" {
			return printer.JSON(c.App.Writer, list)
		}
		for i, s := range list.Clusters {
			if i > 0 {
				_, _ = fmt.Fprintln(c.App.Writer)
			}
			printSummary(c.App.Writer, s.Summary)
			if err := printGenerations(c.App.Writer, s.Generations); err != nil {
				return err
			}
		}
		return nil
	})
}

func printGenerations(w io.Writer, all []archive.Generation) error {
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
	admin, _, err := setup.AskLocalMember(c)
	if err != nil {
		return err
	}
	if err := admin.AcceptData(c.Context); err != nil {
		return err
	}
	return program.PrintResult(c, map[string]bool{"accepted": true},
		"the member's data is accepted; the place keeps the other backup, see limpet backup list\n")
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
		_, _ = fmt.Fprintf(c.App.ErrWriter, "warning: the cluster has forgotten its public key, too. A member goes on "+
			"encrypting its snapshots only with --backup-public-key %s\n", printer.Printable(b.PublicKey))
	}
	return program.PrintResult(c, map[string]bool{"ended": true},
		"the continuous backup has ended; its place keeps what it has\n")
}

func printBackupKey(c *cli.Context) error {
	recovery, public, err := archive.NewKey()
	if err != nil {
		return err
	}
	return program.PrintResult(c, map[string]string{"recovery_key": recovery, "public_key": public},
		"# Keep this recovery key somewhere else than on this machine, such as in a password manager.\n"+
			"# It is stored nowhere, and the backup cannot be read without it.\n%s\n"+
			"# Then give all members this setting, with which encryption begins:\n# --backup-public-key %s\n",
		recovery, public)
}

func sendBackupFiles(c *cli.Context) error {
	cfg, err := backupplace.InstalledConfig()
	if err != nil {
		return err
	}
	if cfg.K3s || len(cfg.Backup.Include) > 0 {
		cfg.Backup = backupplace.WithFiles(c.Context, &cfg)
	}
	if c.IsSet("backup-include") {
		if cfg.Backup.Include, err = absolutePaths(c.String("backup-include")); err != nil {
			return err
		}
	}
	if c.IsSet("backup-public-key") {
		cfg.Backup.PublicKey = c.String("backup-public-key")
	}
	bundle, missing, err := archive.ReadBundle(cfg.Backup.Include)
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: run the command as root", err)
	}
	// A board without k3s sends an empty bundle. Otherwise its member would warn that nothing is handed over.
	isComplete := len(cfg.Backup.Include) > 0 && len(k3s.Installed().OtherPaths(missing)) == 0
	if err == nil && (len(bundle) > 0 || isComplete) {
		err = sendBundle(c, bundle, cfg.Backup.PublicKey)
	}
	switch files := bundle.Files("/"); {
	case err != nil:
	case c.String("output") == "json":
		err = printer.JSON(c.App.Writer, map[string][]string{"files": append([]string{}, files...), "missing": append([]string{}, missing...)})
	case len(cfg.Backup.Include) == 0:
		_, err = fmt.Fprintln(c.App.Writer, "nothing to send: --backup-include is not set")
	case len(missing) > 0:
		_, err = fmt.Fprintf(c.App.Writer, "files in the backup: %d; not found: %s\n", len(files), strings.Join(missing, ", "))
	default:
		_, err = fmt.Fprintf(c.App.Writer, "files in the backup: %d\n", len(files))
	}
	return err
}

func sendBundle(c *cli.Context, bundle archive.Bundle, publicKey string) error {
	dir, err := connect.DataDir(c)
	if err != nil {
		return err
	}
	return backupplace.SendFiles(c.Context, dir, bundle, publicKey)
}

func backupFlagsCommand() *cli.Command {
	return &cli.Command{
		Name: "flags", Usage: "print the flags of the backup that the cluster remembers",
		Description: "The command asks the member on this machine, and prints one flag on each line, or\n" +
			"nothing if the cluster has no backup.",
		Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: printBackupFlags,
	}
}

func printBackupFlags(c *cli.Context) error {
	_, r, err := setup.AskLocalMember(c)
	if err != nil {
		return err
	}
	flags := []string{}
	for name, value := range server.ClusterBackupFlags(r) {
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
