// Package canstop answers: does the cluster go on while one member or its witness is stopped?
package canstop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/printer"
	"limpet/internal/plural"
)

// retries is how often the votes are counted again, a second apart, before can-stop refuses. A member that
// was restarted just before may not be connected yet.
const retries = 4

// Description is the help of the commands.
const Description = "The command fails if the cluster works now, but would stop without this vote because\n" +
	"another one is missing. install.sh and the packages run it before a restart."

// Votes describes the voting members of a cluster, as one of them sees it.
type Votes struct {
	Total   int      // with its own; 0: it has no vote, or does not run
	Missing []string // names of the others that cannot vote now
}

// Verdict is the JSON form of can-stop.
type Verdict struct {
	CanStop bool   `json:"can_stop"`
	Reason  string `json:"reason"`
}

// Verdict refuses only if waiting helps. A cluster of one or two stops at each restart, whenever that is.
func (v Votes) Verdict() Verdict {
	working, needed := v.Total-len(v.Missing), v.Total/2+1
	switch {
	case v.Total == 0:
		return Verdict{true, "it does not vote now"}
	case working > needed:
		return Verdict{true, "the cluster goes on without it"}
	case working < needed:
		return Verdict{true, "the cluster has no quorum anyway"}
	case len(v.Missing) == 0:
		return Verdict{true, "a cluster with fewer than three votes always pauses while one is away"}
	}
	reason := fmt.Sprintf("the cluster would stop: it needs %d of its %s, and already lacks that of %s",
		needed, plural.Count(v.Total, "vote"), printer.Printable(strings.Join(v.Missing, " and ")))
	return Verdict{false, reason}
}

// Report returns an error if the cluster would stop. A process that does not answer may be stopped: a restart
// is the usual remedy for it.
func Report[S any](c *cli.Context, fetchState func(context.Context) (S, error), count func(S) Votes) error {
	var verdict Verdict
	for attempt := 0; attempt <= retries && !verdict.CanStop; attempt++ {
		if attempt > 0 {
			time.Sleep(time.Second)
		}
		state, err := fetchState(c.Context)
		switch {
		case errors.Is(err, os.ErrPermission):
			return err
		case err != nil:
			verdict = Verdict{true, err.Error()}
		default:
			verdict = count(state).Verdict()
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
