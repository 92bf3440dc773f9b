package canstop

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/printer"
	"limpet/internal/wait"
	"limpet/raftfsm/witness/link"
)

const (
	// RestartLimit is how long the turn of a restart lasts if the voter does not come back.
	RestartLimit = 5 * time.Minute
	// maxWait ends the wait for a turn that others take again and again.
	maxWait = link.MaxTurn
	// failureTime is how long attempts must fail before the cluster counts as one without turns.
	failureTime = 15 * time.Second
	// orderPatience is how long a voter without turns waits for each one before it, while nothing changes.
	orderPatience = time.Minute
	// settleTime is retryTime after a wait: the others may still be connecting to the voter that has come back.
	settleTime = 30 * time.Second
)

// Voter is the member or the witness on this machine.
type Voter interface {
	// Votes returns no votes if the voter does not answer.
	Votes(context.Context) Votes
	// TryTurn takes the cluster's turn, or returns the name of the voter that has it. See package turn.
	TryTurn(_ context.Context, limit time.Duration) (holder string, _ error)
	// EndTurn does nothing if the voter does not answer. The turn then expires.
	EndTurn(context.Context)
	// Before is for an upgrade from v0.11.0, in which a witness, and a member that wants a login, can take no turn.
	// Voters then go in a fixed order. Before returns those that come first, and are not upgraded yet.
	Before(context.Context) []string
}

// AwaitTurn returns when the voter has the cluster's one turn to stop. The turn ends when the voter has restarted, with
// Voter.EndTurn, or after limit. AwaitTurn tells out for whom it waits.
//
// It returns without a turn if the cluster has none: it has fewer than three voters, or takes no writes.
func AwaitTurn(ctx context.Context, v Voter, limit time.Duration, out io.Writer) (hasWaited bool, _ error) {
	if v.Votes(ctx).Total < 3 {
		return false, nil
	}

	v.EndTurn(ctx) // an earlier one may be about to expire
	began := time.Now()
	answeredAt := began
	order := fixedOrder{voter: v}
	for said := ""; ; {
		reason := said
		holder, err := v.TryTurn(ctx, limit)
		switch {
		case err == nil && holder == "":
			return said != "", nil
		case err == nil:
			answeredAt = time.Now()
			reason = holder + " has the cluster's turn to stop"
		case time.Since(answeredAt) > failureTime:
			reason = order.obstacle(ctx)
			if reason == "" {
				return said != "", nil
			}
		}

		if reason != said {
			_, _ = fmt.Fprintf(out, "limpet: waiting, since %s\n", printer.Printable(reason))
			said = reason
		}
		if time.Since(began) > maxWait {
			return true, fmt.Errorf("it has had no turn to stop for %v: %s", maxWait, printer.Printable(reason))
		}
		// Two voters whose claims have met must not try again at the same time.
		if !wait.Sleep(ctx.Done(), time.Second/2+rand.N(time.Second)) {
			v.EndTurn(context.WithoutCancel(ctx))
			return true, context.Cause(ctx)
		}
	}
}

// fixedOrder waits for Voter.Before.
type fixedOrder struct {
	voter Voter
	state string    // of the cluster, at the last call
	since time.Time // when state has changed
}

// obstacle returns why the voter must wait; "" if it may go. An owner may upgrade in any order, so the wait ends when
// nothing changes.
func (o *fixedOrder) obstacle(ctx context.Context) string {
	votes := o.voter.Votes(ctx)
	if !votes.hasQuorum() {
		return ""
	}

	first := o.voter.Before(ctx)
	if state := fmt.Sprint(first, votes.Missing); state != o.state {
		o.state = state
		o.since = time.Now()
	}
	patience := time.Duration(len(first)) * orderPatience
	if time.Since(o.since) >= patience {
		return ""
	}
	return fmt.Sprintf("%s may be about to upgrade; this ends after %v without a change",
		strings.Join(first, " and "), patience)
}

// DecideInTurn is AwaitTurn, and then decide. The turn ends unless the voter can stop.
func DecideInTurn(
	ctx context.Context, v Voter, limit time.Duration, out io.Writer, decide func() (Verdict, error),
) (Verdict, error) {
	hasWaited, err := AwaitTurn(ctx, v, limit, out)
	if err != nil {
		return Verdict{}, err
	}

	began := time.Now()
	verdict, err := decide()
	for hasWaited && err == nil && !verdict.CanStop && time.Since(began) < settleTime && ctx.Err() == nil {
		verdict, err = decide()
	}
	if err != nil || !verdict.CanStop {
		v.EndTurn(context.WithoutCancel(ctx))
	}
	return verdict, err
}

const turnFlag = "take-turn"

// TurnFlag returns the flag of can-stop that DecideAsFlagged reads.
func TurnFlag() cli.Flag {
	return &cli.DurationFlag{
		Name: turnFlag, DefaultText: "only check",
		Usage: "first wait for the cluster's turn to stop; keep it until the restart, or at most this long, such as 5m",
	}
}

// DecideAsFlagged is DecideInTurn if the command has TurnFlag, and otherwise decide.
func DecideAsFlagged(c *cli.Context, v Voter, decide func() (Verdict, error)) (Verdict, error) {
	if !c.IsSet(turnFlag) {
		return decide()
	}

	const minLimit = 30 * time.Second // the check itself may take 20
	limit := c.Duration(turnFlag)
	if limit < minLimit || limit > link.MaxTurn {
		return Verdict{}, cmdline.InvalidValue(turnFlag, limit.String(), "a duration from 30s to 30m")
	}
	return DecideInTurn(c.Context, v, limit, c.App.ErrWriter, decide)
}
