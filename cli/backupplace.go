package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/archive"
	"limpet/backup"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/internal/recoverykey"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/server"
)

// backupPlaceFlags returns the flags of commands that read a continuous backup.
func backupPlaceFlags() []cli.Flag {
	return slices.Concat([]cli.Flag{
		&cli.StringFlag{Name: "from", Aliases: []string{"backup"}, TakesFile: true, EnvVars: []string{"LIMPET_BACKUP"},
			Usage: "`PLACE` of the backup: a folder or s3://bucket/folder (default: that of the installed member)"},
		&cli.StringFlag{Name: "cluster", Usage: "`ID` of the cluster, if the place has several"},
	}, serverflags.S3KeyFlags(), []cli.Flag{printer.OutputFlag()})
}

func recoveryKeyFlag() cli.Flag { return recoverykey.Flag() }

// readRecoveryKeys returns nil if none was given.
func readRecoveryKeys(c *cli.Context) (archive.RecoveryKeys, error) {
	keys, err := recoverykey.Read(c)
	return archive.RecoveryKeys(keys), err
}

// installedConfig returns the settings of the installed member, or the defaults.
func installedConfig() (server.Config, error) {
	m, err := connect.FindInstalledMember()
	if m == nil {
		return server.DefaultConfig(), err
	}
	return m.Config, nil
}

// withLines calls do with the lines of a place, at least one. If cluster is not empty, it selects one;
// with a dot at its end, the newest history of that cluster.
func withLines(c *cli.Context, from, cluster string, do func(place string, lines []*archive.Line) error) error {
	cfg, err := installedConfig()
	if err != nil {
		return err
	}
	if from = cmp.Or(from, cfg.Backup.Place); from == "" {
		return errors.New("--from is missing: give the folder or s3://bucket/folder that the members have as --backup")
	}
	keys, err := bucketSettings(c, cfg.Snapshots.S3, from)
	if err != nil {
		return err
	}
	place, err := backup.OpenObjects(from, keys)
	if err != nil {
		return err
	}
	defer place.Close()
	id := strings.TrimLeft(strings.TrimPrefix(strings.ToLower(cluster), "cluster-"), "0")
	var lines []*archive.Line
	if only, _, _ := strings.Cut(id, "."); only != "" { // the folders of others may be unreadable
		lines, err = archive.Lines(c.Context, place, only)
	}
	if err == nil && len(lines) == 0 {
		lines, err = archive.Lines(c.Context, place)
	}
	if err != nil {
		return err
	}
	if len(lines) == 0 {
		return fmt.Errorf("%s has no continuous backup: give the place that has the folders cluster-ID; for snapshots, see limpet snapshot --help", place)
	}
	if cluster != "" {
		slices.Reverse(lines)
		i := slices.IndexFunc(lines, func(l *archive.Line) bool {
			return l.Cluster() == id || strings.HasSuffix(id, ".") && strings.HasPrefix(l.Cluster()+".", id)
		})
		if i < 0 {
			return fmt.Errorf("%s has no backup of cluster %s, but of:%s", place, strings.TrimSuffix(cluster, "."), linesText(lines))
		}
		lines = lines[i : i+1]
	}
	if backup.IsBucket(from) && strings.Contains(from, "?") {
		return do(from, lines) // with its endpoint
	}
	return do(place.String(), lines)
}

// linesText returns a line of text for each range of each cluster.
func linesText(lines []*archive.Line) (text string) {
	for _, l := range lines {
		s := l.Summary()
		for _, r := range s.Ranges {
			text += fmt.Sprintf("\n  %s  %s", s.Cluster, rangeText(r))
		}
		if len(s.Ranges) == 0 {
			text += fmt.Sprintf("\n  %s  nothing that can be restored", s.Cluster)
		}
	}
	return text
}

func rangeText(r archive.Range) string {
	if r.FromTime.IsZero() {
		return fmt.Sprintf("revisions %d to %d, until %s", r.From, r.To, momentText(r.ToTime))
	}
	return fmt.Sprintf("revisions %d to %d, %s to %s", r.From, r.To, momentText(r.FromTime), momentText(r.ToTime))
}

// momentText returns a time as --at takes it. It rounds up, so that a restore to it has the change of this time.
func momentText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return cmdline.TimeText(t.Add(time.Second - time.Millisecond))
}
