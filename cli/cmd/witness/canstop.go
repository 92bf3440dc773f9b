package witness

import (
	"cmp"
	"net/http"

	"github.com/urfave/cli/v2"

	"limpet/cli/canstop"
	"limpet/cli/cmdline"
	"limpet/cli/program"
	"limpet/raftfsm/witness"
)

func witnessVotes(s *witness.Status) (v canstop.Votes) {
	if !s.Voter || s.DiskError != "" {
		return canstop.Votes{}
	}
	v.Total = len(s.Boards) + 1
	for _, board := range s.Boards {
		switch {
		case !board.Connected:
			v.Missing = append(v.Missing, board.Name)
		case s.TestWrite[board.ID] == "missing":
			v.Failed = append(v.Failed, board.Name)
		case s.TestWrite[board.ID] != "stored":
			v.Untested = append(v.Untested, board.Name)
		}
	}
	return v
}

// testedStatus has the boards make a test write if the verdict depends on one, and if they can.
func testedStatus(address string) (*witness.Status, error) {
	s, err := fetchWitnessStatus(http.MethodGet, address, "")
	if err != nil || len(witnessVotes(s).Verdict().Untested) == 0 {
		return s, err
	}
	tested, _ := fetchWitnessStatus(http.MethodPost, address, "boards") // without it, the verdict says what is unknown
	return cmp.Or(tested, s), nil
}

func witnessCanStopCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless|cmdline.IgnoresBadOutput, &cli.Command{
		Name: "can-stop", Usage: "check that the cluster stays available while the witness on this machine is stopped",
		Description: canstop.Description,
		Flags:       append(witnessStatusCommand().Flags, canstop.TurnFlag()),
		Action:      canstop.Action(witnessVerdict),
	})
}

func witnessVerdict(c *cli.Context) (canstop.Verdict, error) {
	address, err := statusAddress(c)
	if err != nil {
		return canstop.Verdict{}, err
	}
	return canstop.DecideAsFlagged(c, voter(address), func() (canstop.Verdict, error) {
		return canstop.Decide(func() (*witness.Status, error) { return testedStatus(address) }, witnessVotes)
	})
}

// StopRefusal is the fact stop-refusal for a witness.
func StopRefusal(c *cli.Context, _ string, flags []string) (any, error) {
	return canstop.Refusal(program.WithFlags(c, witnessCanStopCommand(), flags, witnessVerdict))
}

// Isolation is the fact witness-isolation, for the witness with the data directory dir.
func Isolation(c *cli.Context, dir string, _ []string) (any, error) {
	return canstop.Isolation(witness.CheckBoards(c.Context, dir, program.Release))
}
