package cli

import (
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"limpet/cli/canstop"
	"limpet/cli/change"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cluster/report"
)

// hasLastAPIServer returns false for a single k3s server, since waiting would not help it.
func hasLastAPIServer(r *report.Report) bool {
	isLast := r.K3s != nil && r.K3s.Running == 1 && r.K3s.Servers > 1
	return isLast && k3s.Installed().IsAlive(k3s.Data{Alive: r.K3s.Addresses})
}

func memberCanStopCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless|cmdline.IgnoresBadOutput, &cli.Command{
		Name: "can-stop", Usage: "check that the cluster stays available without this machine's member",
		Description: canstop.Description + "\nA test write checks the other voters' disks. Run the command as root.\n" +
			"The command also fails if a member's certificate has expired, or if k3s has several servers\n" +
			"and runs only on this machine. install.sh and the packages do not check k3s.",
		Flags: []cli.Flag{
			connect.DataDirFlag(), printer.OutputFlag(), canstop.TurnFlag(),
			&cli.BoolFlag{Name: "ignore-k3s", Usage: "do not check k3s; use this if you only restart limpet"},
		},
		Action: canstop.Action(memberVerdict),
	})
}

// localVoter returns the member that can-stop is about.
func localVoter(c *cli.Context) (*change.Voter, error) {
	dir, err := connect.DataDir(c)
	if err != nil {
		return nil, err
	}

	// A variable may name the directory of an etcd, or the one to which install.sh is about to move the member.
	_, err = os.Stat(filepath.Join(dir, "limpet.json"))
	if node, _ := change.FindNode(); node != nil && os.IsNotExist(err) && !cmdline.IsOnCommandLine(c, "data-dir") {
		dir = node.Config.DataDir
	}
	return &change.Voter{Dir: dir, File: change.InstalledFile()}, nil
}

func memberVerdict(c *cli.Context) (canstop.Verdict, error) {
	voter, err := localVoter(c)
	if err != nil {
		return canstop.Verdict{}, err
	}

	count := func(r *report.Report) canstop.Votes {
		v := change.MemberVotes(r)
		v.HasLastAPIServer = !c.Bool("ignore-k3s") && hasLastAPIServer(r)
		v.IsCountingK3s = !c.Bool("ignore-k3s") && r.IsCountingK3s && k3s.Installed().HasServer()
		return v
	}
	return canstop.DecideAsFlagged(c, voter, func() (canstop.Verdict, error) {
		return change.CanStop(c.Context, voter.Dir, count)
	})
}
