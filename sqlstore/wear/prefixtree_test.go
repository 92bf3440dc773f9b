package wear

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// traffic is a number of writes to keys in which # stands for each of spread numbers in turn.
type traffic struct {
	key            string
	spread, writes int
}

// meterWith returns a meter that has counted the traffic in a random order.
func meterWith(rng *rand.Rand, all ...traffic) *Meter {
	var keys []string
	for _, t := range all {
		for i := range t.writes {
			keys = append(keys, strings.ReplaceAll(t.key, "#", fmt.Sprint(i%t.spread)))
		}
	}
	rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })

	m, _ := newTestMeter()
	for _, key := range keys {
		write(m, 100, key)
	}
	return m
}

func rowsText(r *Report) string {
	var rows []string
	for _, p := range r.Prefixes {
		rows = append(rows, fmt.Sprintf("%s=%.0f", p.Prefix, p.WritesPerDay))
	}
	return strings.Join(rows, " ")
}

func TestRows(t *testing.T) {
	config := traffic{"/config/flag", 1, 100}
	for want, all := range map[string][]traffic{
		"/app/users/=900 /config/=100": {{"/app/users/u#/doc", 10, 900}, config},
		"/app/users/=900":              {{"/app/users/u#/doc", 10, 900}},
		"/app/=190 /config/=100":       {{"/app/#/doc", 2, 190}, config},
		"/a/b/c/d/e/=900 /config/=100": {{"/a/b/c/d/e/#", 900, 900}, config},
		"session:=900 /config/=100":    {{"session:#", 900, 900}, config},
		"user:=900 /config/=100":       {{"user:#:name", 900, 900}, config},
		"job-=900 /config/=100":        {{"job-#", 900, 900}, config},
		"user=900 /config/=100":        {{"user#", 30, 900}, config},
		"rev_key=900 /config/=100":     {{"rev_key", 1, 900}, config},

		"/app/hot/=700 /app/=200 /config/=100": {{"/app/hot/a", 1, 700}, {"/app/#/a", 20, 200}, config},
		"/app/beat/=550 /app/=450":             {{"/app/beat/a", 1, 550}, {"/app/#/a", 45, 450}},
		"/app/lock/=500 /app/job/=400 /app/cfg/=100": {
			{"/app/lock/#", 9, 500}, {"/app/job/#", 9, 400}, {"/app/cfg/#", 9, 100},
		},
		"/registry/pods/=600 /registry/leases/kube-node-lease/=550 /registry/leases/kube-system/=450": {
			{"/registry/leases/kube-node-lease/#", 9, 550}, {"/registry/leases/kube-system/#", 3, 450},
			{"/registry/pods/team-#/web", 40, 600},
		},
		// Alone, /app/hot/ would be behind /config/.
		"/app/=130 /config/=100": {{"/app/hot/a", 1, 90}, {"/app/#/a", 4, 40}, config},

		"/registry/events/=400 /registry/leases/kube-system/=300 /registry/pods/=200": {
			{"/registry/events/team-#/web", 40, 400}, {"/registry/leases/kube-system/#", 3, 300},
			{"/registry/pods/team-#/web", 40, 200},
		},
	} {
		r := meterWith(rand.New(rand.NewPCG(1, 2)), all...).Report(readsAll)
		byPrefix(t, r)
		if got := rowsText(r); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRowsOfUserWhoMayReadOneSubdirectory(t *testing.T) {
	m := meterWith(rand.New(rand.NewPCG(1, 2)), traffic{"/users/#/doc", 10, 100})
	r := m.Report(func(prefix []byte) bool { return strings.HasPrefix(string(prefix), "/users/3/") })
	if got, want := rowsText(r), "=90 /users/3/=10"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFindingAboutTheRestOfAPrefix(t *testing.T) {
	m := meterWith(rand.New(rand.NewPCG(1, 2)), traffic{"/app/hot/a", 1, 70}, traffic{"/app/#/a", 10, 30})
	m.Add(Database, littleBytes, 0)
	got := fmt.Sprint(m.Report(readsAll).Findings)
	for _, want := range []string{`Keys that begin with "/app/hot/" cause 70%`, `rows, keys that begin with "/app/"`} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestFirstRowIsTheLargestCause spreads several causes over few or many prefixes, often more than the table has.
func TestFirstRowIsTheLargestCause(t *testing.T) {
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 2))
		var all []traffic
		var prefixes []string
		for i := range 2 + rng.IntN(5) {
			separator := []string{"/", ":"}[rng.IntN(2)]
			prefix := fmt.Sprint("cause", i, separator, strings.Repeat("a"+separator, rng.IntN(4)))
			spread := []int{4, 10, 40, 300, 5000}[rng.IntN(5)]
			all = append(all, traffic{prefix + "#" + separator + "key", spread, 100 + rng.IntN(700)})
			prefixes = append(prefixes, prefix)
		}
		all[0].writes = 1000

		r := meterWith(rng, all...).Report(readsAll)
		byPrefix(t, r)
		first := r.Prefixes[0]
		hasOthers := slices.ContainsFunc(r.Prefixes, func(p Prefix) bool {
			return len(p.Prefix) == 0 && p.WritesPerDay > 50
		})
		if string(first.Prefix) != prefixes[0] || first.WritesPerDay < 950 || hasOthers {
			t.Errorf("seed %d: got %s for %v", seed, rowsText(r), all)
		}
	}
}
