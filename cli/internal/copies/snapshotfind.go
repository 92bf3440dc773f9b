package copies

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/cli/cmdline"
	"limpet/cli/internal/recoverykey"
	"limpet/cli/printer"
	"limpet/internal/encryption"
	"limpet/server"
)

// latestName is the argument that stands for the newest snapshot.
const latestName = "latest"

// latestRule explains in the help which snapshot that is.
const latestRule = "latest is the newest snapshot. If the snapshots are from several members or have different\n" +
	"names, latest is the one with the highest revision. In a bucket, it is the one uploaded last.\n" +
	"The command prints which snapshot it uses. If a destination outside the data directory has\n" +
	"snapshots of several clusters, a restore lists the clusters, and you must name a snapshot.\n"

// withSnapshot finds a snapshot by its name, downloads it if it is in a bucket, checks all of it, and passes it
// to do. A snapshot of etcd is imported first, so d is always a database of limpet.
func withSnapshot(c *cli.Context, name string, do snapshotFunc) error {
	return withAnySnapshot(c, name, func(title string, contents *backup.Contents, d *backup.Database) error {
		if contents.Etcd {
			return withImported(c, title, contents, d, do)
		}
		return do(title, contents, d)
	})
}

// snapshotFunc uses a snapshot that was checked. Messages call it title.
type snapshotFunc func(title string, contents *backup.Contents, d *backup.Database) error

// withAnySnapshot does the same as withSnapshot, but passes a snapshot of etcd as it is.
func withAnySnapshot(c *cli.Context, name string, do snapshotFunc) error {
	s, err := findSnapshot(c, name)
	if err != nil {
		return err
	}
	opening := backup.Opening{Title: s.title, Spool: cmdline.TempDir(c), Etcd: true}
	contents, d, err := openSnapshotFile(c, s.file, opening)
	if err != nil {
		return errors.Join(err, s.removeCopy())
	}
	return errors.Join(do(s.title, contents, d), d.Close(), s.removeCopy())
}

// openSnapshotFile opens a snapshot with the recovery keys of the command, and shows the progress.
func openSnapshotFile(c *cli.Context, file string, o backup.Opening) (*backup.Contents, *backup.Database, error) {
	keys, err := recoverykey.Read(c)
	if err != nil {
		return nil, nil, err
	}
	progress := printer.NewProgressLine("reading")
	defer progress.Clear()
	o.Keys, o.Progress = encryption.RecoveryKeys(keys), progress.Update
	return o.Open(c.Context, file)
}

// foundSnapshot is a snapshot that a command reads.
type foundSnapshot struct {
	file    string
	title   string          // for messages
	fetched *backup.Fetched // the copy from a bucket; nil: file is the snapshot itself
}

func (f *foundSnapshot) removeCopy() error {
	if f.fetched == nil {
		return nil
	}
	return f.fetched.Drop()
}

// findSnapshot returns the file with this name, or the snapshot with this name in the place that the flags
// name.
func findSnapshot(c *cli.Context, name string) (*foundSnapshot, error) {
	info, statErr := os.Stat(name)
	if statErr == nil && info.Mode().IsRegular() && !backup.IsBucket(name) {
		return &foundSnapshot{file: name, title: name}, nil
	}
	given := name
	from, name, err := locateSnapshot(c, name)
	if err != nil {
		return nil, err
	}
	_, inFolder := from.(backup.Dir)
	isPath := inFolder && name != given && name != latestName
	if isPath && errors.Is(statErr, os.ErrPermission) {
		return &foundSnapshot{file: given, title: given}, nil // root may be able to open it as its owner
	}
	if from == nil || isPath {
		return nil, fmt.Errorf("there is no file %s; for a snapshot in a directory or bucket, add --place, "+
			"--data-dir or --s3-bucket", given)
	}
	if name == latestName {
		if name, err = newestSnapshot(c, from); err != nil {
			return nil, err
		}
	}
	return snapshotIn(c, from, name)
}

// snapshotIn returns the snapshot with this name in a place.
func snapshotIn(c *cli.Context, from backup.Place, name string) (*foundSnapshot, error) {
	if d, ok := from.(backup.Dir); ok {
		if _, err := os.Stat(d.File(name)); err != nil && !errors.Is(err, os.ErrPermission) {
			return nil, fmt.Errorf("%w as %s in %s; see limpet snapshot list", backup.ErrNoSnapshot, name, from)
		}
		return &foundSnapshot{file: d.File(name), title: d.File(name)}, nil
	}
	progress := printer.NewProgressLine("downloading")
	f, err := backup.FetchTo(c.Context, from, name, cmdline.TempDir(c), progress.Update)
	progress.Clear()
	if err != nil {
		return nil, err
	}
	return &foundSnapshot{f.Path(), from.(*backup.Bucket).Location(name), f}, nil
}

// newestSnapshot returns the name of the newest snapshot in a place. If there was a choice, it prints which one
// it is.
func newestSnapshot(c *cli.Context, from backup.Place) (string, error) {
	if err := checkOneCluster(c, from); err != nil {
		return "", err
	}
	s, note, err := backup.NewestBy(c.Context, from, func(file string) (int64, error) { return revisionOf(c, file) })
	if err == nil && note != "" {
		_, _ = fmt.Fprintf(c.App.ErrWriter, "limpet: %s\n", note)
	}
	return s.Name, err
}

// checkOneCluster returns an error if a restore would have to choose between clusters. Those in its own data directory
// have followed each other on this board.
func checkOneCluster(c *cli.Context, from backup.Place) error {
	own := filepath.Join(c.String("data-dir"), server.SnapshotsName)
	if c.Command.Name != restoreName || filepath.Clean(from.String()) == own {
		return nil
	}
	all, err := from.List(c.Context)
	newest := map[string]string{}
	for _, s := range all {
		newest[s.Cluster] = s.Name + "  " + cmdline.TimeText(s.Created)
	}
	delete(newest, "") // names without a cluster ID
	if err != nil || len(newest) < 2 {
		return err
	}
	return fmt.Errorf("%s has the snapshots of %d clusters; give a name instead of latest. The newest of each:\n  %s",
		from, len(newest), strings.Join(slices.Sorted(maps.Values(newest)), "\n  "))
}

// revisionOf checks a snapshot of limpet or etcd, and returns its revision. It uses no recovery key: the error for
// an encrypted snapshot has the revision.
func revisionOf(c *cli.Context, file string) (int64, error) {
	contents, d, err := backup.Opening{Title: file, Spool: cmdline.TempDir(c), Etcd: true}.Open(c.Context, file)
	if err != nil {
		return 0, err
	}
	if contents.Etcd {
		err = readEtcdContents(c, file, contents, d)
	}
	return contents.Revision, errors.Join(err, d.Close())
}
