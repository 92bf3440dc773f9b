package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/cli/cmdline"
	"limpet/cli/printer"
)

// latestName is the argument that stands for the newest snapshot.
const latestName = "latest"

// latestRule explains in the help which snapshot that is.
const latestRule = "latest is the newest snapshot of the member whose snapshots are there. If there are\n" +
	"snapshots of several members or names, it is the one with the highest revision or, in a\n" +
	"bucket, the one that was uploaded last. The command prints which one it uses.\n"

// withSnapshot finds a snapshot by its name, downloads it if it is in a bucket, checks all of it, and passes it
// to do.
func withSnapshot(c *cli.Context, name string, do func(file string, contents *backup.Contents, d *backup.Database) error) error {
	s, err := findSnapshot(c, name)
	if err != nil {
		return err
	}
	progress := printer.NewProgressLine("reading")
	contents, d, err := s.open(c.Context, cmdline.TempDir(c), progress.Update)
	progress.Clear()
	if err != nil {
		return errors.Join(err, s.removeCopy())
	}
	return errors.Join(do(s.title, contents, d), d.Close(), s.removeCopy())
}

// foundSnapshot is a snapshot that a command reads.
type foundSnapshot struct {
	file    string
	title   string          // for messages
	fetched *backup.Fetched // the copy from a bucket; nil: file is the snapshot itself
}

func (f *foundSnapshot) open(ctx context.Context, spool string, progress backup.Progress) (*backup.Contents, *backup.Database, error) {
	if f.fetched == nil {
		return backup.Open(ctx, f.file, spool, progress)
	}
	return f.fetched.Open(ctx, f.title, spool, progress)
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
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
		return &foundSnapshot{file: name, title: name}, nil
	}
	from, err := snapshotPlace(c)
	if err != nil {
		return nil, err
	}
	if from == nil || strings.ContainsRune(name, os.PathSeparator) {
		return nil, fmt.Errorf("there is no file %s; for a snapshot in a folder or bucket, add --dir, --data-dir or --s3-bucket", name)
	}
	if name == latestName {
		if name, err = newestSnapshot(c, from); err != nil {
			return nil, err
		}
	}
	if d, ok := from.(backup.Dir); ok {
		if _, err := os.Stat(d.File(name)); err != nil {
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
	return &foundSnapshot{f.Path(), from.String() + "/" + name, f}, nil
}

// newestSnapshot returns the name of the newest snapshot in a place. If there was a choice, it prints which one
// it is.
func newestSnapshot(c *cli.Context, from backup.Place) (string, error) {
	s, note, err := backup.Newest(c.Context, from, cmdline.TempDir(c))
	if err == nil && note != "" {
		_, _ = fmt.Fprintf(c.App.ErrWriter, "limpet: %s\n", note)
	}
	return s.Name, err
}
