package cli

import (
	"github.com/urfave/cli/v2"

	"limpet/cli/connect"
	"limpet/cli/internal/canstop"
	"limpet/cli/printer"
	"limpet/cluster"
	"limpet/server"
)

// memberVotes needs only fields that the reports of older releases have: it runs before an upgrade.
func memberVotes(r *cluster.Report) (v canstop.Votes) {
	hasVote := false
	for _, m := range r.Members {
		if m.Role != "leader" && m.Role != "voter" && m.Role != "witness" {
			continue
		}
		v.Total++
		canWrite := m.DiskError == "" && m.StalledMs == 0
		if m.ID == r.Member {
			hasVote = canWrite
		} else if !m.Answers || !canWrite {
			v.Missing = append(v.Missing, m.Name)
		}
	}
	if !hasVote {
		return canstop.Votes{}
	}
	return v
}

func memberCanStopCommand() *cli.Command {
	return &cli.Command{
		Name: "can-stop", Usage: "check that the cluster goes on while the member on this machine is stopped",
		Description: canstop.Description + " Run it as root.",
		Flags:       []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()},
		Action: func(c *cli.Context) error {
			dir, err := connect.DataDir(c)
			if err != nil {
				return err
			}
			// The admin socket needs neither certificates nor a password.
			return canstop.Report(c, server.AdminOf(dir).Report, memberVotes)
		},
	}
}
