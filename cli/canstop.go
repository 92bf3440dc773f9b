package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/cluster"
	"limpet/server"
	"limpet/witness"
)

// canStopRetries is how often the votes are counted again, a second apart, before can-stop refuses. A member that
// was restarted just before may not be connected yet.
const canStopRetries = 4

const canStopDescription = "The command fails if the cluster works now, but would stop without this vote because\n" +
	"another one is missing. install.sh and the packages run it before a restart."

// votes describes the voting members of a cluster, as one of them sees it.
type votes struct {
	total   int      // with its own; 0: it has no vote, or does not run
	missing []string // names of the others that cannot vote now
}

// stopVerdict is the JSON form of can-stop.
type stopVerdict struct {
	CanStop bool   `json:"can_stop"`
	Reason  string `json:"reason"`
}

// verdict refuses only if waiting helps. A cluster of one or two stops at each restart, whenever that is.
func (v votes) verdict() stopVerdict {
	working, needed := v.total-len(v.missing), v.total/2+1
	switch {
	case v.total == 0:
		return stopVerdict{true, "it does not vote now"}
	case working > needed:
		return stopVerdict{true, "the cluster goes on without it"}
	case working < needed:
		return stopVerdict{true, "the cluster has no quorum anyway"}
	case len(v.missing) == 0:
		return stopVerdict{true, "a cluster with fewer than three votes always pauses while one is away"}
	}
	return stopVerdict{false, fmt.Sprintf("the cluster would stop: it needs %d of its %d votes, and already lacks that of %s",
		needed, v.total, printer.Printable(strings.Join(v.missing, " and ")))}
}

// memberVotes needs only fields that the reports of older releases have: it runs before an upgrade.
func memberVotes(r *cluster.Report) (v votes) {
	hasVote := false
	for _, m := range r.Members {
		if m.Role != "leader" && m.Role != "voter" && m.Role != "witness" {
			continue
		}
		v.total++
		canWrite := m.DiskError == "" && m.StalledMs == 0
		if m.ID == r.Member {
			hasVote = canWrite
		} else if !m.Answers || !canWrite {
			v.missing = append(v.missing, m.Name)
		}
	}
	if !hasVote {
		return votes{}
	}
	return v
}

func witnessVotes(s *witness.Status) (v votes) {
	if !s.Voter || s.DiskError != "" {
		return votes{}
	}
	v.total = len(s.Boards) + 1
	for _, board := range s.Boards {
		if !board.Connected {
			v.missing = append(v.missing, board.Name)
		}
	}
	return v
}

func memberCanStopCommand() *cli.Command {
	return &cli.Command{
		Name: "can-stop", Usage: "check that the cluster goes on while the member on this machine is stopped",
		Description: canStopDescription + " Run it as root.",
		Flags:       []cli.Flag{connect.DataDirFlag(), printer.OutputFlag()},
		Action: func(c *cli.Context) error {
			dir, err := connect.DataDir(c)
			if err != nil {
				return err
			}
			// The admin socket needs neither certificates nor a password.
			return reportCanStop(c, func(ctx context.Context) (votes, error) {
				r, err := server.AdminOf(dir).Report(ctx)
				if err != nil {
					return votes{}, err
				}
				return memberVotes(r), nil
			})
		},
	}
}

func witnessCanStopCommand() *cli.Command {
	return &cli.Command{
		Name: "can-stop", Usage: "check that the cluster goes on while the witness on this machine is stopped",
		Description: canStopDescription,
		Flags:       witnessStatusCommand().Flags,
		Action: func(c *cli.Context) error {
			return reportCanStop(c, func(context.Context) (votes, error) {
				s, err := fetchWitnessStatus(c.String("address"))
				if err != nil {
					return votes{}, err
				}
				return witnessVotes(s), nil
			})
		},
	}
}

// reportCanStop returns an error if the cluster would stop. A process that does not answer may be stopped: a restart
// is the usual remedy for it.
func reportCanStop(c *cli.Context, count func(context.Context) (votes, error)) error {
	var verdict stopVerdict
	for attempt := 0; attempt <= canStopRetries && !verdict.CanStop; attempt++ {
		if attempt > 0 {
			time.Sleep(time.Second)
		}
		v, err := count(c.Context)
		switch {
		case errors.Is(err, os.ErrPermission):
			return err
		case err != nil:
			verdict = stopVerdict{true, err.Error()}
		default:
			verdict = v.verdict()
		}
	}
	var err error
	if c.String("output") == "json" {
		err = printer.JSON(c.App.Writer, verdict)
	} else if verdict.CanStop {
		_, err = fmt.Fprintf(c.App.Writer, "it can stop: %s\n", verdict.Reason)
	}
	if !verdict.CanStop {
		return errors.New(verdict.Reason)
	}
	return err
}
