package copies

import (
	"fmt"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/internal/program"
)

// WithArgumentOrFlag returns the action of a command with at most one argument, which a flag may give instead.
func WithArgumentOrFlag(flag string, minArgs int, do func(c *cli.Context, args []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		switch {
		case !c.IsSet(flag):
			return program.WithArguments(minArgs, 1, do)(c)
		case c.Args().Present():
			return cmdline.NewUsageError(fmt.Errorf("--%s and an argument are both given; give one", flag))
		}
		return do(c, []string{c.String(flag)})
	}
}

// AbsolutePaths returns the paths of a comma-separated list.
func AbsolutePaths(list string) (paths []string, err error) {
	paths = cmdline.SplitList(list)
	for i := 0; i < len(paths) && err == nil; i++ {
		paths[i], err = filepath.Abs(paths[i])
	}
	return paths, err
}
