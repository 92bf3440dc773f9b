package canstop

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeVoter gives the answers in holders, and then the last one again and again. "!" stands for an error.
type fakeVoter struct {
	votes   Votes
	holders []string
	before  func() []string
	hasTurn bool
}

func (v *fakeVoter) Votes(context.Context) Votes { return v.votes }
func (v *fakeVoter) EndTurn(context.Context)     { v.hasTurn = false }

func (v *fakeVoter) TryTurn(context.Context, time.Duration) (string, error) {
	holder := v.holders[0]
	if len(v.holders) > 1 {
		v.holders = v.holders[1:]
	}
	if holder == "!" {
		return "", errors.New("no leader")
	}
	v.hasTurn = holder == ""
	return holder, nil
}

func (v *fakeVoter) Before(context.Context) []string {
	if v.before == nil {
		return nil
	}
	return v.before()
}

func TestDecideInTurn(t *testing.T) {
	three, withoutQuorum := Votes{Total: 3}, Votes{Total: 3, Missing: []string{"a", "b"}}
	never := func() []string { return []string{"a"} }
	for name, c := range map[string]struct {
		voter    fakeVoter
		refusals int // before the first verdict that allows the stop

		canStop, hasTurn bool
		said             string // one word for each line
	}{
		"a free turn":  {voter: fakeVoter{votes: three, holders: []string{""}}, canStop: true, hasTurn: true},
		"two voters":   {voter: fakeVoter{votes: Votes{Total: 2}}, canStop: true},
		"a lost voter": {voter: fakeVoter{votes: three, holders: []string{""}}, refusals: 1},
		"after others": {
			voter: fakeVoter{votes: three, holders: []string{"a", "!", "a", "b", ""}}, refusals: 3,
			canStop: true, hasTurn: true, said: "a b",
		},
		"another stays away":     {voter: fakeVoter{votes: three, holders: []string{"a", ""}}, refusals: 99, said: "a"},
		"another keeps the turn": {voter: fakeVoter{votes: three, holders: []string{"a"}}, said: "a"},
		"no writes":              {voter: fakeVoter{votes: three, holders: []string{"!"}}, canStop: true},
		"no quorum": {
			voter: fakeVoter{votes: withoutQuorum, holders: []string{"!"}, before: never}, canStop: true,
		},
		"an earlier voter is not upgraded": {
			voter: fakeVoter{votes: three, holders: []string{"!"}, before: never}, canStop: true, said: "a",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				verdict, _ := DecideInTurn(t.Context(), &c.voter, RestartLimit, &out, func() (Verdict, error) {
					time.Sleep(retryTime)
					c.refusals--
					return Verdict{CanStop: c.refusals < 0}, nil
				})

				var names []string
				for line := range strings.Lines(out.String()) {
					names = append(names, strings.Fields(strings.TrimPrefix(line, "limpet: waiting, since "))[0])
				}
				said := strings.Join(names, " ")
				if verdict.CanStop != c.canStop || c.voter.hasTurn != c.hasTurn || said != c.said {
					t.Errorf("can stop: %v, has the turn: %v, waited for %q; want %v, %v and %q",
						verdict.CanStop, c.voter.hasTurn, said, c.canStop, c.hasTurn, c.said)
				}
			})
		})
	}
}

// TestFixedOrderWaitsWhileOthersUpgrade has two slow upgrades, which together outlast the patience for one.
func TestFixedOrderWaitsWhileOthersUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		before := func() []string {
			upgraded := int(time.Since(began) / (orderPatience - time.Second))
			return []string{"a", "b"}[min(upgraded, 2):]
		}
		voter := &fakeVoter{votes: Votes{Total: 3}, holders: []string{"!"}, before: before}

		if _, err := AwaitTurn(t.Context(), voter, RestartLimit, io.Discard); err != nil || len(before()) > 0 {
			t.Errorf("the wait has ended with %v before the upgrade of %v", err, before())
		}
	})
}
