package cmdline

import (
	"cmp"
	"os"

	"github.com/urfave/cli/v2"
)

// TempFlag returns the flag for the folder of temporary files.
func TempFlag() cli.Flag {
	return &cli.StringFlag{Name: "temp-dir", Usage: "folder with space for the database, for unpacked snapshots and for uploads to a bucket (default: the system's)"}
}

// TempDir returns the folder for temporary files by TempFlag, or the default of the system.
func TempDir(c *cli.Context) string { return cmp.Or(c.String("temp-dir"), os.TempDir()) }
