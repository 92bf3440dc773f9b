package witnesscli

import (
	"context"

	"github.com/urfave/cli/v2"

	"limpet/cli/internal/canstop"
	"limpet/witness"
)

func witnessVotes(s *witness.Status) (v canstop.Votes) {
	if !s.Voter || s.DiskError != "" {
		return canstop.Votes{}
	}
	v.Total = len(s.Boards) + 1
	for _, board := range s.Boards {
		if !board.Connected {
			v.Missing = append(v.Missing, board.Name)
		}
	}
	return v
}

func witnessCanStopCommand() *cli.Command {
	return &cli.Command{
		Name: "can-stop", Usage: "check that the cluster goes on while the witness on this machine is stopped",
		Description: canstop.Description,
		Flags:       witnessStatusCommand().Flags,
		Action: func(c *cli.Context) error {
			return canstop.Report(c, func(context.Context) (canstop.Votes, error) {
				s, err := fetchWitnessStatus(c.String("address"))
				if err != nil {
					return canstop.Votes{}, err
				}
				return witnessVotes(s), nil
			})
		},
	}
}
