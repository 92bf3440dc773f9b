package witnesscli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"limpet/internal/testbed/golden"
	"limpet/testtime"
	"limpet/witness"
)

func TestReportStart(t *testing.T) {
	const never = time.Hour
	texts := map[string]string{}
	for name, c := range map[string]struct {
		address             string
		connectsAt, votesAt time.Duration
		stopsAt, endsAt     time.Duration
		wantsWarning        bool
	}{
		"votes at once": {stopsAt: never},
		"votes later":   {address: "[::1]:9", votesAt: 12 * time.Second, stopsAt: never, endsAt: 12 * time.Second},
		"gets no vote":  {votesAt: never, stopsAt: never, endsAt: voteLimit, wantsWarning: true},
		"reaches no member": {
			connectsAt: never, votesAt: never, stopsAt: never, endsAt: connectLimit, wantsWarning: true,
		},
		"is removed":         {votesAt: never, stopsAt: time.Second, endsAt: voteLimit, wantsWarning: true},
		"has no status port": {address: "OFF"},
	} {
		testtime.Simulate(t, func(t *testing.T) {
			began := time.Now()
			fetch := func(string) (*witness.Status, error) {
				age := time.Since(began)
				if age >= c.stopsAt {
					return nil, errors.New("no witness answers")
				}
				boards := []witness.BoardStatus{{ID: "a", Name: "board1", Connected: age >= c.connectsAt}}
				return &witness.Status{ID: "1", Name: "nas", Voter: age >= c.votesAt, Boards: boards}, nil
			}
			var out, warnings strings.Builder
			reportStart(&out, &warnings, "limpet", c.address, fetch)
			took := time.Since(began) // in simulated time
			if took != c.endsAt || (warnings.Len() > 0) != c.wantsWarning {
				t.Errorf("%s: got the warnings %q after %v, want %+v", name, &warnings, took, c)
			}
			texts[name] = out.String() + warnings.String()
		})
	}
	golden.Cases(t, texts)
}
