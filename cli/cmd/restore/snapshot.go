package restore

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup/snapshot"
	"limpet/cli/change"
	"limpet/cli/cmdline"
	"limpet/cli/copies/newmember"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/copies/snapshotplace"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/internal/fileutil"
	"limpet/internal/shell"
	"limpet/server/offline"
	"limpet/server/settings"
)

func restoreFlags() []cli.Flag {
	def := settings.DefaultConfig()
	flags := []cli.Flag{
		newmember.ServerFlag("data-dir", "the new data directory; must be empty or not exist; required"),
		snapshotplace.Flag(), cmdline.TempFlag(), recoverykey.Flag(),
		newmember.ServerFlag("name", "name of the member (default: as for limpet server, usually the hostname)"),
		newmember.ServerFlag("wal-dir", "directory for the raft log, as for limpet server"),
		newmember.ServerFlag("initial-cluster", "all members that are restored from this snapshot, as name=url "+
			"(default: only this one)"),
		&cli.StringFlag{Name: "initial-cluster-token", Usage: "name of the cluster, the same for all members", Value: def.InitialClusterToken, EnvVars: serverflags.EnvVars("initial-cluster-token")},
		newmember.ServerFlag("initial-advertise-peer-urls",
			"this member's peer URLs (default: those in --initial-cluster)"),
		newmember.ServerFlag("token", "the cluster's secret; LIMPET_TOKEN and --token-file are safer "+
			"(default: set at the first start, as for a new cluster)"),
		newmember.ServerFlag("token-file", "file that holds the token"),
		newmember.BumpFlag(newmember.Bump{Auto: true}),
		&cli.BoolFlag{Name: "mark-compacted",
			Usage: "compact the history, so that watching clients must list all keys again; " +
				"set to false to keep the history", Value: true},
		&cli.BoolFlag{Name: "skip-hash-check", Usage: "accept a file without a hash, " +
			"such as the limpet.db of a stopped member. If the file has a hash, it is still checked"},
	}
	return append(append(flags, serverflags.S3Flags()...), printer.OutputFlag())
}

// SnapshotCommand returns limpet snapshot restore.
func SnapshotCommand(version string) *cli.Command {
	return &cli.Command{
		Name: "restore", Usage: "in place of etcdutl: create a new cluster's data directory from a snapshot",
		ArgsUsage: "FILE|NAME|latest",
		Description: "Use this in place of etcdutl snapshot restore: it only fills a data directory. On an\n" +
			"installed node, use limpet restore, which reads snapshots, too, and restarts the services.\n\n" +
			"The member must be stopped. The command restores keys, users, roles, leases and the keys of\n" +
			"the v2 API. It does not restore members, tokens or alarms. The result is a new cluster:\n" +
			"members of the old one must not run again with their data.\n\n" +
			"If you restore one member, it starts the cluster, and others join it with empty data\n" +
			"directories. You can also restore the same snapshot on each member, with the same\n" +
			"--initial-cluster, as with etcd. Once the cluster runs, do not restore a member again: the\n" +
			"others would refuse it. Instead, start that member with an empty data directory, so that it\n" +
			"joins the cluster.\n\n" +
			"The command also imports etcd snapshots, including k3s's zip files.\n\n" +
			snapshotplace.LatestRule + "\n" +
			"    limpet snapshot restore --data-dir /var/lib/limpet backup.db\n" +
			"    limpet snapshot restore --data-dir /var/lib/limpet --place /mnt/usb latest",
		Flags: append(restoreFlags(),
			&cli.BoolFlag{Name: "force", Usage: "restore an etcd snapshot even if it has the alarm CORRUPT"}),
		Action: program.WithArguments(1, 1, func(c *cli.Context, args []string) error {
			waitWhileBusy(c)
			return restoreFile(c.Context, readOptions(c, version), args[0], nil)
		}),
	}
}

// restoreFile restores a snapshot, or the database of etcd or k3s. b may be nil.
func restoreFile(ctx context.Context, opts *options, name string, b *board) error {
	cfg := opts.Config
	if cfg.DataDir == "" {
		return noDataDirError(opts)
	}

	with := opts.snapshots.WithDatabase
	if isKine(name) {
		with = opts.withKine
	}
	return with(ctx, name, func(title string, contents *snapshot.Contents, d *snapshot.Database) error {
		if !contents.Hashed && !opts.skipsHashCheck {
			return fmt.Errorf("%s has no hash, so it cannot be checked: give a file from limpet or etcdctl snapshot "+
				"save; if you trust the file, such as the limpet.db of a stopped member, add --skip-hash-check", title)
		}
		warn := func(text string) { _, _ = fmt.Fprintln(opts.Err, "warning:", text) }
		if text := k3s.Installed().RestoreWarning(readK3sData(d.Path, warn), k3s.Keys{}); text != "" {
			warn(text)
		}
		restoring := opts.Restoring(ctx, d.Path)
		searchSnapshotPlaces(opts, restoring.Earlier, name, title, contents.Revision)
		restoring.Tail, restoring.From = d.Tail, contents.Cluster
		restoring.IsChecked = true

		source := fmt.Sprintf("read revision %d from %s\n", contents.Revision, title)
		out, err := b.makeMember(ctx, opts, cfg, restoring, source)
		if err != nil {
			return err
		}
		if opts.IsJSON {
			return printer.JSON(opts.Out, out)
		}
		return printRestored(opts, cfg, out, b)
	})
}

// searchSnapshotPlaces adds the place that a snapshot comes from to earlier. arg is the argument that names the
// snapshot, location is where it was found, and rev is its revision.
func searchSnapshotPlaces(opts *options, earlier *offline.Earlier, arg, location string, rev int64) {
	place, err := opts.snapshots.Default()
	if err == nil && place != nil { // a FILE needs no place
		earlier.Snapshots = append(earlier.Snapshots, place)
	}
	if arg == location {
		earlier.Snapshots = append(earlier.Snapshots, snapshot.Dir{Path: filepath.Dir(location)})
	}
	read := earlier.ReadSnapshot
	earlier.ReadSnapshot = func(place snapshot.Place, s snapshot.Snapshot) (int64, error) {
		if s.Name == filepath.Base(location) {
			return rev, nil
		}
		return read(place, s)
	}
}

// printRestored prints the result, and what to do next. b may be nil.
func printRestored(opts *options, cfg settings.Config, r offline.Restored, b *board) error {
	w := opts.Out
	_, _ = fmt.Fprintf(w, "%s is now member %s of the new cluster %s, at revision %d\n", cfg.DataDir, r.MemberID, r.ClusterID, r.Revision)
	newmember.PrintNotes(w, r.Notes, r.Warnings)
	if isCopy(opts, cfg.DataDir) {
		_, err := io.WriteString(w, "This is a copy. The member on this node and its cluster are unchanged.\n")
		return err
	}

	if len(r.OldBackup) > 0 {
		_, _ = io.WriteString(w, "The old cluster had a continuous backup. "+
			"The new cluster has no backup until a member has these settings:\n")
	}
	for _, name := range slices.Sorted(maps.Keys(r.OldBackup)) {
		_, _ = fmt.Fprintf(w, "  --%s=%s\n", name, shell.Word(r.OldBackup[name]))
	}
	if b != nil { // it has started the member
		return nil
	}
	_, _ = io.WriteString(w, newmember.RestartClientsText)
	if len(r.Members) > 1 {
		others := slices.DeleteFunc(slices.Clone(r.Members), func(name string) bool { return name == cfg.Name })
		_, err := fmt.Fprintf(w, "Restore the same snapshot with the same --initial-cluster and "+
			"--initial-cluster-token on %s,\n"+
			"then start all of them as before. Each must report cluster %s.\n",
			strings.Join(others, " and "), r.ClusterID)
		return err
	}
	if newmember.InstallerStarts() {
		return nil
	}
	text := "Start it as before. Members that join it need an empty data directory and its token:\n" +
		"limpet token show --data-dir %s\n"
	if !r.Secured {
		text = "Start it as before. If the cluster uses a token, the member generates a new token,\n" +
			"unless you give --token or --token-file.\n" +
			"Members that join it need an empty data directory and that token\n" +
			"(limpet token show --data-dir %s). Without a token, add them with limpet member add.\n"
	}
	_, err := fmt.Fprintf(w, text, shell.Word(cfg.DataDir))
	return err
}

// isCopy reports whether limpet restore has filled a directory that the installed member does not use.
func isCopy(opts *options, dir string) bool {
	if !opts.mayBeCopy {
		return false
	}
	node, _ := change.FindNode() // without readable settings, the directory may be the member's
	return node != nil && !fileutil.IsSameFile(node.Config.DataDir, dir)
}
