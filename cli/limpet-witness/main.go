// Command limpet-witness is limpet with only the commands that the machine of a witness needs. It is small enough
// for a router, and also compiles for MIPS. install.sh installs it under the name limpet, so that commands, service
// files and messages are the same on all machines.
package main

import (
	"errors"
	"os"

	"github.com/urfave/cli/v2"

	witnesscmd "limpet/cli/cmd/witness"
	"limpet/cli/cmdline"
	"limpet/cli/program"
	"limpet/internal/memory"
	"limpet/raftfsm/witness"
	"limpet/systemd"
)

// version is set by the linker when make builds the program.
var version string

func main() {
	memory.LimitHeap()
	version = program.Version(version)
	app := &cli.App{
		Usage:   "the witness for a limpet cluster",
		Version: version,
		Writer:  os.Stdout,
		Description: "This is the small build of limpet, which can only be a witness. Start it with\n\n" +
			"    limpet witness --invite FILE --data-dir DIR\n\n" +
			"Run all other limpet commands on a member.",
		Commands: []*cli.Command{
			witnesscmd.Command(version, inviteCommand()),
			program.ServiceCommand(refuseMember, witnesscmd.ReadServicePaths),
		},
	}
	program.Complete(app, "")
	program.AddFacts(app, map[string]program.Fact{
		"stop-refusal":      witnesscmd.StopRefusal,
		"end-turn":          witnesscmd.EndTurn,
		"witness-isolation": witnesscmd.Isolation,
		"witness-unapplied": witnesscmd.Unapplied,
		"witness-ports":     witnesscmd.PortRefusal,
	})
	witnesscmd.AddAfterInstall(app)
	os.Exit(program.Run(app, os.Args, witness.ErrRemoved))
}

func refuseMember(*systemd.Service, string) error {
	return errors.New("this build of limpet can only be a witness: add --witness")
}

func inviteCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:  "invite",
		Usage: "check an invite; only a member can create one",
		Flags: []cli.Flag{&cli.StringFlag{Name: "check", Usage: "the invite file"}},
		Action: func(c *cli.Context) error {
			if !c.IsSet("check") {
				return errors.New("an invite is created from the cluster's token: run this command on a member")
			}
			_, err := witness.ReadInvite(c.String("check"))
			return err
		},
	})
}
