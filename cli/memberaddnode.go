package cli

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/change"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/internal/finding"
	"limpet/server/datadir"
)

func memberAddNodeCommand() *cli.Command {
	return &cli.Command{
		Name: "add-node", Usage: "print the command that installs a further member",
		Description: "The command has this node's settings, except its name, addresses and directories. It also has\n" +
			"two secrets: the token, and the URL of the webhook. For k3s, use limpet k3s add-node.",
		Flags:  []cli.Flag{printer.OutputFlag()},
		Action: program.WithArguments(0, 0, memberAddNode),
	}
}

func memberAddNode(c *cli.Context, _ []string) error {
	node, err := change.FindNode()
	if node == nil {
		return cmp.Or(err, errors.New("no member is installed on this machine: run the command on a node of the "+
			"cluster. If you start members by hand, give the new one their flags, the token and --join"))
	}
	token, err := datadir.StoredToken(node.Config.DataDir)
	if err != nil {
		return err
	}
	report, err := node.Report(c.Context)
	if err != nil {
		return err
	}
	if report.Leader == "" {
		return errors.New("the cluster has no leader, so no node can join: run limpet doctor")
	}
	if slices.ContainsFunc(report.Findings, finding.AuthLost.Matches) {
		return errors.New("the cluster has lost authentication, so a new node would serve everyone: run limpet doctor")
	}
	ch, err := change.Begin(change.InstalledFile(), io.Discard, io.Discard)
	if err != nil {
		return err
	}

	line := ch.JoinCommand(report, token.Reveal(), false).String()
	steps := append(ch.JoinSteps(), "Run this on the new node, and keep it secret:")
	printer.Private(c.App.Writer)
	result := map[string]string{"command": line}
	return program.DialogOf(c).PrintResult(result, "%s\n\n    %s\n", strings.Join(steps, "\n"), line)
}
