package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/backup/migrate"
	"limpet/backup/place"
	"limpet/backup/snapshot"
	"limpet/cli/cmd/setup"
	"limpet/cli/copies/snapshotplace"
	"limpet/cli/copies/sourcemember"
	"limpet/cli/copies/workdir"
	"limpet/cli/printer"
	"limpet/internal/fileutil"
)

// etcdSnapshotFormat is the value of --format in limpet export.
const etcdSnapshotFormat = "etcd-snapshot"

// exportResult is what limpet export --format prints as JSON.
type exportResult struct {
	File string `json:"file"`
	*migrate.EtcdSnapshot
}

// exportEtcdSnapshot writes a snapshot for etcd, from a running member or from a snapshot of limpet.
func exportEtcdSnapshot(ctx context.Context, opts exportOptions, args []string) error {
	file, err := checkSnapshotFile(opts, args)
	if err != nil {
		return err
	}
	spool := cmp.Or(opts.TempDir, filepath.Dir(file))
	if from := opts.snapshot; from != "" {
		return exportFromSnapshot(ctx, opts, from, spool, file)
	}
	mc, err := opts.Connect(ctx)
	if err != nil {
		return err
	}
	source := sourcemember.Choice{Client: mc, Role: "source", AcceptsStale: true}
	return source.Use(ctx, opts.Err, func(_ context.Context, member *sourcemember.Member) error {
		progress := printer.NewProgressLine("receiving")
		taking := snapshot.Taking{Source: member.SnapshotSource(mc.Timeout), Spool: spool, Progress: progress.Update}
		t, err := snapshot.Take(ctx, taking)
		progress.Clear()
		if err != nil {
			return mc.Explain(member.Endpoint, explainSnapshotError(err))
		}
		return errors.Join(writeEtcdSnapshot(ctx, opts, t.Path(), t.Contents, file), t.Drop())
	})
}

// explainSnapshotError adds what to do if the user may not take a snapshot.
func explainSnapshotError(err error) error {
	if errors.Is(err, rpctypes.ErrPermissionDenied) || status.Code(err) == codes.PermissionDenied {
		return fmt.Errorf("%w: authentication is enabled, and only root may take a snapshot; give --user root:PASSWORD", err)
	}
	return err
}

// checkSnapshotFile returns the name of the file to write. It refuses all mistakes that can be found without
// reading the source.
func checkSnapshotFile(opts exportOptions, args []string) (string, error) {
	if opts.out != "" && len(opts.args) > 0 {
		return "", errors.New("--out and FILE are both given; give one")
	}
	const omitText = "a snapshot has all keys, and is written to FILE: omit either --%s or --format"
	if opts.to != "" {
		return "", fmt.Errorf(omitText, "to")
	}
	if opts.prefix != "" {
		return "", fmt.Errorf(omitText, "prefix")
	}
	if opts.snapshot != "" && opts.hasTypedEndpoints {
		return "", errors.New("--snapshot and --endpoints both name a source; give one")
	}
	if len(args) != 1 {
		return "", fmt.Errorf("name the file to write: limpet export --format %s FILE", etcdSnapshotFormat)
	}
	file := args[0]
	if file == "-" {
		return "", errors.New("a snapshot cannot be written to standard output, since it is read again to check it: give a FILE, or ./- for a file of that name")
	}
	if err := place.CheckPath(file); err != nil {
		return "", fmt.Errorf("FILE: %w", err)
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return "", fmt.Errorf("%s is a directory; give a file in it", file)
	}
	if err := place.CheckFile(file); err != nil {
		return "", err
	}
	if err := setup.CheckWritable(file, opts.force); err != nil {
		return "", err
	}
	if fileutil.IsSameFile(file, opts.snapshot) {
		return "", fmt.Errorf("%s is also the snapshot to read: give another FILE", file)
	}
	return file, nil
}

func exportFromSnapshot(ctx context.Context, opts exportOptions, from, spool, file string) (err error) {
	found := &snapshotplace.Found{File: from, Title: from}
	if place.IsURL(from) {
		if found, err = opts.snapshots.Find(ctx, from); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, found.RemoveCopy()) }()
	}

	opening := snapshot.Opening{Title: from, Spool: spool, Etcd: true}
	contents, db, err := snapshotplace.OpenFile(ctx, opts.Options, found.File, opening)
	if err != nil {
		return err
	}
	if contents.Etcd {
		return errors.Join(fmt.Errorf("%s is already an etcd snapshot; --snapshot needs a limpet snapshot", from),
			db.Close())
	}
	if !contents.Hashed {
		return errors.Join(fmt.Errorf("%s has no hash, so it cannot be checked: "+
			"give a file from limpet snapshot save, or start the member and export from it", from), db.Close())
	}
	return errors.Join(writeEtcdSnapshot(ctx, opts, db.Path, contents, file), db.Close())
}

// writeEtcdSnapshot converts a database of limpet into a snapshot for etcd, and prints a summary.
func writeEtcdSnapshot(
	ctx context.Context, opts exportOptions, database string, contents *snapshot.Contents, file string,
) error {
	draft, err := place.NewDraft(filepath.Dir(file), contents.Bytes)
	if err != nil {
		return err
	}
	progress, done := workdir.ShowProgress(os.Stderr)
	made, err := migrate.WriteEtcd(ctx, database, draft.File, migrate.EtcdStorageVersion, progress)
	done()
	switch {
	case errors.Is(err, syscall.ENOSPC):
		err = fmt.Errorf("the disk of %s is full: free some space, or give a FILE on another disk (%w)", filepath.Dir(file), err)
	case errors.Is(err, syscall.ENOMEM):
		err = fmt.Errorf("%w: the file is too large for a 32-bit machine; run the command on a 64-bit one, "+
			"with --endpoints or --snapshot", err)
	}
	if err != nil {
		return errors.Join(err, draft.Drop())
	}
	if err := draft.Keep(file, opts.force); err != nil {
		return err
	}

	flags := "--data-dir DIR"
	if opts.snapshot != "" { // clients may have seen later revisions
		flags += " --bump-revision 1000000000 --mark-compacted"
	}
	return opts.PrintResult(exportResult{file, made}, "%s is a snapshot for etcd, %s: %s"+
		"both sides were compared and are the same: SHA-256 %s\n"+
		"To make a data directory for etcd, run: etcdutl snapshot restore %[1]s %[5]s\n",
		file, printer.SizeText(made.Bytes), summaryText(made.Summary), made.Hash, flags)
}
