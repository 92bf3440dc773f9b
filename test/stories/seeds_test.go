package stories

import (
	"fmt"
	"slices"
	"testing"

	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// teller runs the story of a seed.
type teller func(t *testing.T, network *sim.Network, seed uint64)

// failedSeeds has each seed that has failed in a search. The name is that of its test.
var failedSeeds = []struct {
	name  string
	tell  teller
	seeds []uint64
}{
	{"Stories", tell, []uint64{262, 414, 1014288}},
	{"PoorLinks", tellOnPoorLinks, []uint64{1799183713015, 1799570565095}},
	{"OwnerErrs", tellOfErringOwner, []uint64{
		118, 156, 291, 339, 359, 1799147613066, 1799164409049, 1799164409056, 1799164409068, 1799171917018,
		1799173750096, 1799184726032,
	}},
}

// tellSeeds runs so many stories, from -first-seed on.
func tellSeeds(all *testing.T, count uint64, tell teller) {
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		tellSeed(all, seed, tell)
	}
}

func tellSeed(all *testing.T, seed uint64, tell teller) {
	all.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		t.Parallel()
		skipAfterFailure(t, all)
		sim.RunSeeded(t, seed, func(t *testing.T, network *sim.Network) { tell(t, network, seed) })
	})
}

func TestFailedSeeds(t *testing.T) {
	testtime.Long(t)
	for _, failed := range failedSeeds {
		t.Run(failed.name, func(t *testing.T) {
			for _, seed := range failed.seeds {
				tellSeed(t, seed, failed.tell)
			}
		})
	}
}

// TestSeedRepeatsItsFaults tells each story several times. Other members lead, and other calls fail.
func TestSeedRepeatsItsFaults(all *testing.T) {
	testtime.Long(all)
	tellRepeatedly := func(t *testing.T, seed uint64) {
		var want []string
		for run := range 3 {
			var s *story
			sim.RunSeeded(t, seed, func(t *testing.T, network *sim.Network) { s = tellAndReturn(t, network, seed) })

			// The next number shows whether each run has drawn as many before.
			got := append(s.faultList, fmt.Sprint("then ", s.random.Uint64()))
			if run == 0 {
				want = got
			} else if !slices.Equal(got, want) {
				t.Fatalf("got the faults\n%q\nbut in the first run\n%q", got, want)
			}
		}
	}

	for seed := *firstSeed; seed < *firstSeed+max(*seeds/5, 1); seed++ {
		all.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			tellRepeatedly(t, seed)
		})
	}
}
