package copies

import (
	"github.com/urfave/cli/v2"

	"limpet/cli/connect"
	"limpet/cli/internal/change"
	"limpet/cli/serverflags"
	"limpet/server"
)

// MemberConfig returns the settings of the member in the data directory, as far as they are known: those of the
// installed member if it is that one, and else those in the environment, as in a container.
func MemberConfig(c *cli.Context) (server.Config, error) {
	dir, err := connect.DataDir(c)
	if err != nil {
		return server.Config{}, err
	}
	if n := change.FindNodeIn(dir); n != nil {
		return n.Config, nil
	}
	cfg, err := serverflags.ReadVariables()
	cfg.DataDir = dir
	return cfg, err
}
