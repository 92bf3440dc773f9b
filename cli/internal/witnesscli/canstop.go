package witnesscli

import (
	"context"
	"net/http"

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
		} else {
			v.Untested = append(v.Untested, board.Name) // a witness sends no requests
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
			fetch := func(context.Context) (*witness.Status, error) {
				return fetchWitnessStatus(http.MethodGet, c.String("address"))
			}
			return canstop.Report(c, fetch, witnessVotes)
		},
	}
}
