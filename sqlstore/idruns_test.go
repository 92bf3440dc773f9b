package sqlstore

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestIDRunsCountAsAListDoes(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var (
			runs idRuns
			list []ID
		)
		for rev := int64(2); rev < 60; rev += 1 + int64(random.IntN(8)/6) {
			for sub := range 1 + random.IntN(10)/7*random.IntN(4) {
				runs.add(MakeID(rev, sub))
				list = append(list, MakeID(rev, sub))
			}
		}
		floor := random.Int64N(60)
		runs.dropBelow(MakeID(floor, 0))
		for range 200 {
			lo := MakeID(floor+random.Int64N(62-floor), random.IntN(4))
			hi := lo + MakeID(random.Int64N(20), random.IntN(3))
			first, _ := slices.BinarySearch(list, lo)
			end, _ := slices.BinarySearch(list, hi)
			if got := runs.between(lo, hi); got != int64(end-first) {
				t.Fatalf("seed %d: got %d IDs in [%d, %d), want %d", seed, got, lo, hi, end-first)
			}
		}
	}
}

func TestRevisionsOfOneRowShareARun(t *testing.T) {
	var runs idRuns
	for rev := range int64(1000) {
		runs.add(MakeID(Initial+1+rev, 0))
	}
	if len(runs.runs) != 1 {
		t.Errorf("got %d runs, want 1", len(runs.runs))
	}
}
