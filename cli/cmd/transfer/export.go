package transfer

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/backup/migrate"
	"limpet/backup/place"
	"limpet/cli/cmd/setup"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/copies"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/copies/snapshotplace"
	"limpet/cli/copies/sourcemember"
	"limpet/cli/copies/workdir"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/internal/fileutil"
	"limpet/internal/plural"
	"limpet/internal/point"
	"limpet/internal/safefile"
)

// ExportCommand returns limpet export.
func ExportCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless|cmdline.IgnoresBadOutput, &cli.Command{
		Name: "export", Usage: "copy the data to an etcd, or into a file", ArgsUsage: "[FILE]",
		Description: "There are three ways to export. None of them copies keys of the v2 API.\n\n" +
			"--format etcd-snapshot writes a snapshot that etcdutl can restore for etcd 3.6 or later. It\n" +
			"contains all keys with their revisions and history, leases, users and roles. So clients that\n" +
			"remember revisions, like the components of Kubernetes, can continue.\n\n" +
			"    limpet export --format etcd-snapshot --out etcd.db\n" +
			"    limpet export --format etcd-snapshot --snapshot backup.db --out etcd.db\n" +
			"    etcdutl snapshot restore etcd.db --data-dir /var/lib/etcd\n\n" +
			"The first command reads from a running member, the second from a file written by\n" +
			"limpet snapshot save. Clients may have seen later revisions than such a file has, so the command\n" +
			"then prints flags with which etcdutl raises the revision.\n\n" +
			"The disk of FILE needs space for twice the data, including a temporary copy of limpet's\n" +
			"database. --temp-dir puts that copy on another disk.\n\n" +
			"--to copies the keys of a running limpet, as they are at one revision, to a running etcd.\n" +
			"Leases keep their remaining time. Then the command compares both sides key by key. etcd\n" +
			"assigns new revisions, so clients that remember revisions, like the components of\n" +
			"Kubernetes, must be restarted. Users and roles are not copied. To continue an interrupted\n" +
			"copy, add --force: it skips keys that are the same on both sides.\n\n" +
			"    limpet export --to http://127.0.0.1:12379\n" +
			"    limpet export --to https://etcd1:2379 --to-cacert ca.crt --to-cert c.crt --to-key c.key --prefix /registry/\n\n" +
			"--out without --format writes the keys as JSON, one per line.\n\n" +
			"    limpet export --out keys.jsonl\n\n" +
			"First stop all clients that write: later changes are not exported.",
		Flags: slices.Concat(connect.ClientFlags(10*time.Second), connect.RemoteFlags("to", "to-", "client URLs of the etcd to write to; comma-separated"), []cli.Flag{
			&cli.StringFlag{Name: "prefix", Usage: "export only keys with this prefix"},
			&cli.StringFlag{Name: "out", Usage: "`FILE` to write, instead of --to; - prints the keys as JSON"},
			&cli.StringFlag{Name: "format", Usage: "set to etcd-snapshot to export a snapshot for etcd"},
			&cli.StringFlag{Name: "snapshot", Usage: "with --format: read this limpet snapshot, " +
				"a file or s3://bucket/prefix/NAME, instead of a running member"},
			recoverykey.Flag(),
			&cli.StringFlag{Name: "temp-dir",
				Usage: "with --format: directory for a temporary copy of the database " +
					"(default: the directory of FILE)"},
			&cli.BoolFlag{Name: "force", Usage: "write even if the target has keys with the prefix, or if the file exists"},
		}, serverflags.S3KeyFlags(), []cli.Flag{printer.OutputFlag()}),
		Action: cmdline.CancelOnSignal(func(c *cli.Context) error {
			return export(c.Context, readExportOptions(c))
		}),
	})
}

// exportOptions has the flags and arguments of limpet export.
type exportOptions struct {
	*copies.Options
	args []string
	file string // the first of args, or empty

	snapshot          string
	snapshots         *snapshotplace.Finder
	hasTypedEndpoints bool
	prefix            string

	format, out, to string
	connectToTarget func() (*connect.Client, error) // with --to and its flags for TLS
	force           bool
}

func readExportOptions(c *cli.Context) exportOptions {
	shared := copies.ReadOptions(c)
	return exportOptions{
		Options:           shared,
		args:              c.Args().Slice(),
		file:              c.Args().First(),
		snapshot:          c.String("snapshot"),
		snapshots:         snapshotplace.NewFinder(c, shared, snapshotplace.ToUse),
		hasTypedEndpoints: cmdline.IsOnCommandLine(c, "endpoints"),
		prefix:            c.String("prefix"),
		format:            c.String("format"),
		out:               c.String("out"),
		to:                c.String("to"),
		connectToTarget:   func() (*connect.Client, error) { return connect.NewRemoteClient(c, "to", "to-") },
		force:             c.Bool("force"),
	}
}

// export chooses one of the three ways to export.
func export(ctx context.Context, opts exportOptions) error {
	args := opts.args
	switch format := opts.format; {
	case format == etcdSnapshotFormat:
		file := opts.file
		if len(args) == 0 && opts.out != "" {
			file = opts.out
			args = []string{file}
		}
		return place.WriteIn(filepath.Dir(file), func() error { return exportEtcdSnapshot(ctx, opts, args) })
	case format != "":
		return cmdline.InvalidValue("format", format, etcdSnapshotFormat)
	case opts.snapshot != "" || opts.TempDir != "":
		return fmt.Errorf("--snapshot and --temp-dir only work with --format %s", etcdSnapshotFormat)
	case len(args) > 0:
		return fmt.Errorf("limpet export takes an argument only with --format %s, got %q; see limpet export --help", etcdSnapshotFormat, args[0])
	case (opts.to == "") == (opts.out == ""):
		return errors.New("name one target: --to with the client URL of an etcd, --out with a file, or --format etcd-snapshot FILE")
	}
	if err := place.CheckPath(opts.out); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	return place.WriteIn(filepath.Dir(opts.out), func() error { return exportKeys(ctx, opts) })
}

// exportKeys copies the keys of a running member to an etcd, or into a file.
func exportKeys(ctx context.Context, opts exportOptions) error {
	mc, err := opts.Connect(ctx)
	if err != nil {
		return err
	}
	source, target := sourcemember.Choice{Client: mc, Role: "source"}, sourcemember.Choice{Role: "target"}
	if opts.to != "" {
		if target.Client, err = opts.connectToTarget(); err != nil {
			return err
		}
	}

	err = source.Use(ctx, opts.Err, func(ctx context.Context, from *sourcemember.Member) error {
		_, _ = fmt.Fprintln(opts.Err, "note: history, users, roles and keys of the v2 API are not exported")
		if target.Client == nil {
			return writeKeys(ctx, opts, from.Client)
		}
		return target.Use(ctx, opts.Err, func(ctx context.Context, to *sourcemember.Member) error {
			return copyToEtcd(ctx, opts, from.Client, to.Client)
		})
	})
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		err = fmt.Errorf("%w; the user must be able to read all keys of --prefix, and write them at the target", err)
	}
	return err
}

func copyToEtcd(ctx context.Context, opts exportOptions, from, to *clientv3.Client) error {
	progress, done := workdir.ShowProgress(os.Stderr)
	e := &migrate.Export{From: from, To: to, Prefix: opts.prefix, Force: opts.force, Progress: progress}
	out, err := e.Run(ctx)
	done()
	if err != nil {
		return err
	}
	text := fmt.Sprintf("the target has %s of revision %d; %d written now, with %s\n"+
		"both sides were compared and are the same: SHA-256 %s\n",
		plural.Count(out.Keys, "key"), out.Revision, out.Written, plural.Count(out.Leases, "lease"), out.Hash)
	if out.Expired > 0 {
		text += fmt.Sprintf("note: %s expired in the meantime\n", plural.Count(out.Expired, "key"))
	}
	if out.Extra > 0 {
		text += fmt.Sprintf("note: the target has %s\n", plural.Count(out.Extra, "other key"))
	}
	return opts.PrintResult(out, "%s", text)
}

// writeKeys writes the keys to a file. The file gets its name when it is complete.
func writeKeys(ctx context.Context, opts exportOptions, from *clientv3.Client) (err error) {
	out := opts.out
	progress, done := workdir.ShowProgress(os.Stderr)
	defer done()
	if out == "-" {
		_, _, err := migrate.Dump(ctx, from, opts.prefix, printer.Private(opts.Out), nil)
		return err
	}
	if err := setup.CheckWritable(out, opts.force); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(out), filepath.Base(out)+".*.tmp") // mode 0600: there are secrets in it
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(fileutil.Paced(f), 1<<16)
	keys, rev, err := migrate.Dump(ctx, from, opts.prefix, w, progress)
	if err = errors.Join(err, w.Flush(), point.Sync(f)); err == nil {
		err = point.Rename(f.Name(), out)
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	done()
	// On FAT, the new name is that of an empty file until the file is synced again.
	err = point.Sync(f) // Untested: a unit test cannot mount FAT.
	if err := errors.Join(err, f.Close(), safefile.SyncDir(filepath.Dir(out))); err != nil {
		return err
	}
	if opts.IsJSON {
		return json.NewEncoder(opts.Out).Encode(map[string]any{"keys": keys, "revision": rev, "file": out})
	}
	_, err = fmt.Fprintf(opts.Out, "wrote %s of revision %d to %s\n", plural.Count(keys, "key"), rev, out)
	return err
}
