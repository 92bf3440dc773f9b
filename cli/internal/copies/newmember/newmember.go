// Package newmember answers how a database becomes the data directory of a new cluster, and at which revision that
// cluster begins.
package newmember

import (
	"cmp"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/internal/logging"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/server"
)

// ServerFlag returns a text flag that limpet server has, too. It reads the same variables.
func ServerFlag(name, usage string) cli.Flag {
	return &cli.StringFlag{Name: name, Usage: usage, EnvVars: serverflags.EnvVars(name)}
}

func Config(c *cli.Context, version string) server.Config {
	cfg := server.DefaultConfig()
	cfg.Version, cfg.DataDir, cfg.WALDir = version, c.String("data-dir"), c.String("wal-dir")
	cfg.Name = cmp.Or(c.String("name"), cfg.Name)
	cfg.Token, cfg.TokenFile = c.String("token"), c.String("token-file")
	cfg.InitialCluster, cfg.InitialClusterToken = c.String("initial-cluster"), c.String("initial-cluster-token")
	cfg.AdvertisePeerURLs = cmdline.SplitList(c.String("initial-advertise-peer-urls"))
	return cfg
}

// Make makes the data directory of a new cluster from a database. It shows the progress, and logs from logLevel
// on.
func Make(c *cli.Context, cfg server.Config, r server.Restoring, logLevel string) (server.Restored, error) {
	log, err := logging.Open(logLevel, "text", "stderr")
	if err != nil {
		return server.Restored{}, err
	}
	defer log.Close()
	progress := printer.NewProgressLine("copying")
	defer progress.Clear()
	r.Progress = progress.Update
	return server.Restore(c.Context, cfg, r, log.Logger)
}
