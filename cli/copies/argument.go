package copies

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"limpet/backup/place"
	"limpet/cli/cmdline"
	"limpet/cli/program"
)

// WithArgumentOrFlag returns the action of a command with at most one argument, which a flag may give instead.
// The argument overrides the variable of the flag.
func WithArgumentOrFlag(flag string, minArgs int, do func(c *cli.Context, args []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		switch {
		case c.Args().Present() && cmdline.IsOnCommandLine(c, flag):
			return cmdline.NewUsageError(fmt.Errorf("--%s and an argument are both given; give one", flag))
		case c.Args().Present(), !c.IsSet(flag):
			return program.WithArguments(minArgs, 1, do)(c)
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

// CheckLocalPath returns an error if a path looks like a remote address, unless a file or folder has that name.
func CheckLocalPath(what, path string) error {
	refusal := place.CheckPath(path)
	if refusal == nil {
		return nil
	}
	if _, err := os.Lstat(path); err != nil {
		return fmt.Errorf("%s: %w", what, refusal)
	}
	return nil
}
