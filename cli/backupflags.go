package cli

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/server"
)

func backupFlagsCommand() *cli.Command {
	return &cli.Command{
		Name: "flags", Usage: "print the flags of the backup that the cluster remembers",
		Description: "The command asks the member on this machine, and prints one flag on each line, or\n" +
			"nothing if the cluster has no backup. A service can use these settings only after root\n" +
			"has given them to install.sh or to limpet config set.",
		Flags: []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()}, Action: printBackupFlags,
	}
}

func printBackupFlags(c *cli.Context) error {
	dir, err := connect.DataDir(c)
	if err != nil {
		return err
	}
	r, err := server.AdminOf(dir).Report(c.Context)
	if err != nil {
		return err
	}
	flags := []string{}
	for name, value := range server.ClusterBackupFlags(r) {
		flags = append(flags, "--"+name+"="+value)
	}
	slices.Sort(flags)
	if c.String("output") == "json" {
		return printer.JSON(c.App.Writer, flags)
	}
	for _, flag := range flags {
		if _, err := fmt.Fprintln(c.App.Writer, printer.Printable(flag)); err != nil {
			return err
		}
	}
	return nil
}
