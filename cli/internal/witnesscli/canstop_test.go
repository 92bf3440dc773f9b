package witnesscli

import (
	"testing"

	"limpet/witness"
)

func TestCanStop(t *testing.T) {
	for connected, want := range []bool{true, false, true} {
		s := &witness.Status{Voter: true, Boards: []witness.BoardStatus{{Connected: connected > 0}, {Connected: connected > 1}}}
		if got := witnessVotes(s).Verdict(); got.CanStop != want {
			t.Errorf("a witness with %d of 2 boards: got %+v, want %v", connected, got, want)
		}
	}
}
