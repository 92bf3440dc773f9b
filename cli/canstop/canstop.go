// Package canstop answers: does the cluster go on while one member or its witness is stopped?
package canstop

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/printer"
	"limpet/internal/plural"
	"limpet/internal/protocol"
)

// retryTime is for how long the votes are counted again, a second apart, before can-stop refuses. A member that
// was restarted just before may not be connected yet.
const retryTime = 4 * time.Second

// Description is the help of the commands.
const Description = "The command fails if stopping this member would lose the quorum because another voter is down\n" +
	"or cannot write. install.sh and the packages run the command before a restart."

// Votes describes the voting members of a cluster, as one of them sees it.
type Votes struct {
	Total    int      // with its own; 0: it has no vote, or does not run
	Missing  []string // names of the others that cannot vote now
	Failed   []string // of those that answer, but have not stored a test write, have a full disk, or serve no clients
	Untested []string // of those that answer, and could not be asked to write
	// Obstacle says why it could not come back after a stop; empty if nothing is known against that.
	Obstacle string
	// HasLastAPIServer means that k3s has several servers, and runs only on this machine.
	HasLastAPIServer bool
	// IsCountingK3s means that HasLastAPIServer is not known yet.
	IsCountingK3s bool
}

// Verdict is the JSON form of can-stop.
type Verdict struct {
	CanStop bool   `json:"can_stop"`
	Reason  string `json:"reason"`
	// Untested has the remaining voters of which it is unknown whether they can write.
	Untested []string `json:"untested,omitempty"`
	// HasObstacle means that the reason is Votes.Obstacle.
	HasObstacle bool `json:"-"`
}

func (v Votes) hasQuorum() bool { return v.Total-len(v.Missing) > v.Total/2 }

// Verdict refuses only if waiting helps. A cluster of one or two stops at each restart, whenever that is.
func (v Votes) Verdict() Verdict {
	working, needed := v.Total-len(v.Missing), v.Total/2+1
	goesOn := working-len(v.Failed) > needed
	switch {
	case v.Obstacle != "":
		reason := "it might not reconnect after a restart: " + printer.Printable(v.Obstacle)
		return Verdict{Reason: reason, HasObstacle: true}
	case v.Total == 0:
		return Verdict{CanStop: true, Reason: "it does not vote now"}
	case goesOn && v.HasLastAPIServer:
		return Verdict{Reason: "the Kubernetes API would stop: no other k3s server runs. " +
			"If you only restart limpet, add --ignore-k3s"}
	case goesOn && v.IsCountingK3s:
		return Verdict{Reason: "it is not yet known whether another k3s server runs: try again in 20 seconds. " +
			"If you only restart limpet, add --ignore-k3s"}
	case goesOn && len(v.Untested) > 0:
		names := printer.Printable(strings.Join(v.Untested, " and "))
		reason := "enough voters answer, but it is unknown whether " + names + " can write"
		return Verdict{CanStop: true, Reason: reason, Untested: v.Untested}
	case goesOn:
		return Verdict{CanStop: true, Reason: "the cluster stays available without it"}
	case !v.hasQuorum(): // a failed test does not prove that: the cluster may only be slow
		return Verdict{CanStop: true, Reason: "the cluster has no quorum anyway"}
	case v.Total < 3:
		return Verdict{CanStop: true, Reason: "a cluster with fewer than three voters is always unavailable while " +
			"one voter is down"}
	}
	lacking := slices.Concat(v.Missing, v.Failed)
	reason := fmt.Sprintf("the cluster would stop: it needs %d of its %s, and already cannot count on %s",
		needed, plural.Count(v.Total, "vote"), printer.Printable(strings.Join(lacking, " and ")))
	return Verdict{Reason: reason}
}

// Decide counts the votes. A process that does not answer may be stopped: a restart is the usual remedy for it.
func Decide[S any](fetchState func() (S, error), count func(S) Votes) (verdict Verdict, _ error) {
	began := time.Now()
	for attempt := 0; time.Since(began) < retryTime && !verdict.CanStop; attempt++ {
		if attempt > 0 {
			time.Sleep(time.Second)
		}
		state, err := fetchState()
		switch {
		case errors.Is(err, os.ErrPermission):
			return verdict, err
		case err != nil:
			verdict = Verdict{CanStop: true, Reason: err.Error()}
		default:
			verdict = count(state).Verdict()
		}
	}
	return verdict, nil
}

// Err returns the reason as an error, or nil if the process can stop.
func (v Verdict) Err() error {
	if v.CanStop {
		return nil
	}
	return errors.New(v.Reason)
}

// Action returns the action of a command that prints a verdict.
func Action(decide func(*cli.Context) (Verdict, error)) cli.ActionFunc {
	return func(c *cli.Context) error {
		verdict, err := decide(c)
		switch {
		case err != nil:
			return err
		case c.String("output") == "json":
			err = printer.JSON(c.App.Writer, verdict)
		case verdict.CanStop:
			_, err = fmt.Fprintf(c.App.Writer, "it can stop: %s\n", verdict.Reason)
		}
		return cmp.Or(verdict.Err(), err)
	}
}

// Refusal returns the value of the fact stop-refusal: why the process must not stop now, or "".
func Refusal(verdict Verdict, err error) (any, error) {
	if err := cmp.Or(err, verdict.Err()); err != nil {
		return err.Error(), nil
	}
	return "", nil
}

// Isolation returns the value of the facts isolation and witness-isolation: why a start with this program would cut the
// process off from its cluster, or "". err is the result of that check.
func Isolation(err error) (any, error) {
	if errors.Is(err, protocol.ErrMismatch) {
		return printer.Printable(err.Error()), nil
	}
	return "", err
}
