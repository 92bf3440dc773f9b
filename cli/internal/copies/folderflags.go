package copies

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/cli/cmdline"
)

// CheckLocalPath returns an error if a path looks like a remote address, unless a file or folder has that name.
func CheckLocalPath(what, path string) error {
	refusal := backup.CheckPath(path)
	if refusal == nil {
		return nil
	}
	if _, err := os.Lstat(path); err != nil {
		return fmt.Errorf("%s: %w", what, refusal)
	}
	return nil
}

// CheckFolderFlags makes a command and its subcommands refuse a remote address in the flags with which they would
// create a local folder of that name, and name --temp-dir if they cannot write temporary files. limpet server takes
// every name that etcd takes.
func CheckFolderFlags(command *cli.Command) {
	for _, below := range command.Subcommands {
		CheckFolderFlags(below)
	}
	do := command.Action
	if do == nil || command.SkipFlagParsing || command.Name == "server" {
		return
	}
	command.Action = func(c *cli.Context) error {
		for _, flag := range []string{"data-dir", "wal-dir", "temp-dir"} {
			if err := CheckLocalPath("--"+flag, c.String(flag)); err != nil {
				return err
			}
		}
		return cmdline.ExplainTempError(c, do(c))
	}
}
