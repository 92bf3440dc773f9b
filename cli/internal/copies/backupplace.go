package copies

import (
	"slices"

	"github.com/urfave/cli/v2"

	"limpet/archive"
	"limpet/cli/internal/backupplace"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
)

// BackupPlaceFlags returns the flags of commands that read a continuous backup.
func BackupPlaceFlags() []cli.Flag {
	return slices.Concat([]cli.Flag{
		&cli.StringFlag{Name: "place", Aliases: []string{"from", "backup"}, TakesFile: true,
			EnvVars: []string{"LIMPET_BACKUP"},
			Usage:   "`PLACE` of the backup: a directory or s3://bucket/prefix (default: the installed member's)"},
		&cli.StringFlag{Name: "cluster", Aliases: []string{"cluster-name"},
			Usage: "`ID` or name of the cluster, if the destination has several"},
	}, serverflags.S3KeyFlags(), []cli.Flag{printer.OutputFlag()})
}

// withLines calls do with the lines of a place, at least one. If cluster is not empty, it selects one;
// with a dot at its end, the newest history of that cluster.
func withLines(c *cli.Context, from, cluster string, do func(place string, lines []*archive.Line) error) error {
	place, err := backupplace.Open(c, from, cluster)
	if err != nil {
		return err
	}
	defer place.Close()
	if err := place.Select(cluster); err != nil {
		return err
	}
	return do(place.Name, place.Lines)
}

// The names of the service's copies of a bucket's secret key and CA, beside the configuration file.
const (
	S3SecretCopy = "s3-secret-key"
	S3CACopy     = "s3-ca.crt"
)
