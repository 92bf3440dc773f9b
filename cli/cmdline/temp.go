package cmdline

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"limpet/internal/fileutil"
)

// TempFlag returns the flag for the folder of temporary files.
func TempFlag() cli.Flag {
	return &cli.StringFlag{Name: "temp-dir", Usage: "directory for temporary files, with space for the database " +
		"(default: TMPDIR, or the first writable one of /tmp, /var/tmp and /dev/shm)"}
}

// TempDir returns the folder for temporary files by TempFlag, or its default.
func TempDir(c *cli.Context) string { return cmp.Or(c.String("temp-dir"), fileutil.TempDir()) }

// ExplainTempError adds what to do if err says that the folder for temporary files is not writable.
func ExplainTempError(c *cli.Context, err error) error {
	refused, ok := errors.AsType[*fileutil.NotWritableError](err)
	if !ok || findFlag(c.Command.Flags, "temp-dir") == nil || refused.Dir != TempDir(c) {
		return err
	}
	return fmt.Errorf("%w; the command needs temporary files: name a writable directory with --temp-dir", err)
}
