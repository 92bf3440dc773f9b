package wear

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"limpet/internal/disks"
	"limpet/sqlstore"
)

func readsAll([]byte) bool { return true }

// newTestMeter returns a meter and its clock, which is at one day.
func newTestMeter() (*Meter, *time.Duration) {
	m, now := NewMeter(), day
	m.elapsed = func() time.Duration { return now }
	return m, &now
}

func commitOf(size int, keys ...string) []*sqlstore.Commit {
	c := new(sqlstore.Commit)
	for _, key := range keys {
		c.Rows = append(c.Rows, sqlstore.Row{Key: key, Value: make([]byte, size-len(key))})
	}
	return []*sqlstore.Commit{c}
}

// write counts one batch, in which each key and its value have size bytes.
func write(m *Meter, size int, keys ...string) {
	m.Add(Log, int64(size*len(keys))+blockBytes, 1)
	m.Add(Zeros, int64(size*len(keys)), 0)
	m.AddBatch(commitOf(size, keys...), size*len(keys))
}

// byPrefix returns the prefixes of r, and checks their order and their sum.
func byPrefix(t *testing.T, r *Report) map[string]Prefix {
	t.Helper()
	all, rest := map[string]Prefix{}, r.Total
	for i, p := range r.Prefixes {
		all[string(p.Prefix)] = p
		rest = Rate{rest.BytesPerDay - p.BytesPerDay, rest.SyncsPerDay - p.SyncsPerDay}
		if i > 0 && p.BytesPerDay > r.Prefixes[i-1].BytesPerDay {
			t.Errorf("%q is larger than the prefix before it", p.Prefix)
		}
	}
	if !(math.Abs(rest.BytesPerDay) < 1 && math.Abs(rest.SyncsPerDay) < 1) {
		t.Errorf("the prefixes differ from the total by %+v", rest)
	}
	return all
}

func TestPrefixOf(t *testing.T) {
	long := strings.Repeat("x", maxPrefixBytes)
	for key, want := range map[string]string{
		"/registry/leases/kube-system/k3s":   "/registry/leases/kube-system/",
		"/registry/minions/board1":           "/registry/minions/",
		"/registry/cilium.io/nodes/ns/board": "/registry/cilium.io/nodes/ns/",
		"config/region":                      "config/",
		"compact_rev_key":                    "compact_rev_key",
		"/":                                  "/",
		"/////////":                          "///////",
		"session:42":                         "session:",
		"app/user:7:name":                    "app/user:7:",
		long + "/a":                          long,
		"a/" + long + "/b":                   "a/",
	} {
		if p := prefixOf(key); string(p.text[:p.size]) != want {
			t.Errorf("%q: got %q, want %q", key, p.text[:p.size], want)
		}
	}
}

func TestWriteWithItsOwnSyncCostsABlock(t *testing.T) {
	m, _ := newTestMeter()
	write(m, 100, "alone/1")
	write(m, 100, "alone/2")
	write(m, 100, "together/1", "together/2")
	m.Add(Log, 50+blockBytes, 1)
	m.Add(Zeros, 50, 0)
	m.AddBatch(nil, 50)
	got := byPrefix(t, m.Report(readsAll))
	for prefix, want := range map[string]Rate{"alone/": {400 + 2*blockBytes, 2}, "together/": {400 + blockBytes, 1}, "": {100 + blockBytes, 1}} {
		if got[prefix].Rate != want {
			t.Errorf("%q: got %+v, want %+v", prefix, got[prefix].Rate, want)
		}
	}
}

func TestRatesAreOfTheLastDay(t *testing.T) {
	m, now := newTestMeter()
	*now = 0
	if _, err := json.Marshal(m.Report(readsAll)); err != nil {
		t.Errorf("report at the start: %v", err)
	}
	write(m, 100, "a/1")
	m.Add(Snapshots, 1000, 4)
	for _, c := range []struct {
		at, measured      time.Duration
		writes, snapshots float64
	}{{time.Minute, time.Minute, 1440, 1000}, {day, day, 1, 1000}, {day + time.Hour, day, 0, 0}, {400 * day, day, 0, 0}} {
		*now = c.at
		r := m.Report(readsAll)
		if r.Seconds != c.measured.Seconds() || byPrefix(t, r)["a/"].WritesPerDay != c.writes || r.Layers[Snapshots].BytesPerDay != c.snapshots {
			t.Errorf("got %+v, want %+v", r, c)
		}
	}
	if got, want := m.Bytes(), int64(1200+blockBytes); got != want {
		t.Errorf("got %d bytes since the start, want %d", got, want)
	}
}

// TestManyPrefixes checks that the table stays bounded, and finds the causes among random keys, also one that
// begins late.
func TestManyPrefixes(t *testing.T) {
	m, _ := newTestMeter()
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 20000 {
		noise := make([]byte, 1+rng.IntN(150))
		for j := range noise {
			noise[j] = "/abcdefgh\x00\xff"[rng.IntN(11)]
		}
		write(m, 200, string(noise))
		write(m, 200, fmt.Sprintf("/jobs/%d/state", i))
		if i >= 10000 {
			write(m, 200, "/late/key")
		}
		if len(m.prefixes) >= maxPrefixes {
			t.Fatalf("the table has %d prefixes", len(m.prefixes))
		}
	}
	got := byPrefix(t, m.Report(readsAll))
	if jobs, late := got["/jobs/"].WritesPerDay, got["/late/"].WritesPerDay; jobs < 19800 || late < 9900 || len(got) > maxNamed+1 {
		t.Errorf("got %v and %v writes in %d prefixes, want about 20000 and 10000", jobs, late, len(got))
	}
}

func TestReportHidesPrefixes(t *testing.T) {
	m, now := newTestMeter()
	*now = time.Second
	write(m, 100, "open/1")
	write(m, 9000, "secret/1")
	if got := fmt.Sprint(m.Report(readsAll).Findings); !strings.Contains(got, `"secret/" cause 84%`) {
		t.Errorf("got %s, want the largest prefix", got)
	}
	r := m.Report(func(p []byte) bool { return string(p) == "open/" })
	if got := byPrefix(t, r); len(got) != 2 || got[""].WritesPerDay != 86400 || strings.Contains(fmt.Sprint(r.Findings), "secret") {
		t.Errorf("got %+v, want open/ and all others", r)
	}
	if got := byPrefix(t, m.Report(nil)); len(got) != 1 {
		t.Errorf("got %+v, want only all others", got)
	}
}

func TestLifeText(t *testing.T) {
	for perDay, want := range map[float64]string{0: "more than 30 years", littleBytes: "more than 30 years", 73e7: "about 12 years", 5e9: "about 21 months", 1e11: "about 32 days", 1e13: "less than 2 days"} {
		if got := (&Report{Total: Rate{BytesPerDay: perDay}}).LifeText(DefaultEndurance); got != want {
			t.Errorf("%g bytes a day: got %q, want %q", perDay, got, want)
		}
	}
}

// writer returns a function that counts a write, each time to the next of n prefixes.
func writer(n int) func() {
	m, next := NewMeter(), 0
	batches := make([][]*sqlstore.Commit, n)
	for i := range batches {
		batches[i] = commitOf(100, fmt.Sprintf("/registry/pods/namespace-%d/web", i))
	}
	return func() {
		m.Add(Log, blockBytes, 1)
		m.Add(Zeros, 100, 0)
		m.AddBatch(batches[next%n], 100)
		next++
	}
}

func TestWritesDoNotAllocate(t *testing.T) {
	for _, prefixes := range []int{1, 10000} {
		one := writer(prefixes)
		if got := testing.AllocsPerRun(100, func() {
			for range 1000 {
				one()
			}
		}); got > 0 {
			t.Errorf("%d prefixes: got %v allocations in 1000 writes, want none", prefixes, got)
		}
	}
}

func BenchmarkWrite(b *testing.B) {
	for _, prefixes := range []int{20, 10000} {
		b.Run(fmt.Sprint(prefixes, " prefixes"), func(b *testing.B) {
			one := writer(prefixes)
			for b.Loop() {
				one()
			}
		})
	}
}

func TestLazytimeIsRecommendedForSteadyWrites(t *testing.T) {
	for _, c := range []struct {
		syncs       int64
		lacks, want bool
	}{{40_000, true, true}, {40_000, false, false}, {100, true, false}} {
		m := NewMeter()
		m.elapsed = func() time.Duration { return day }
		m.CheckMount(func() bool { return c.lacks })
		m.Add(Log, c.syncs*blockBytes, c.syncs)
		got := fmt.Sprint(m.Report(nil).Findings)
		if strings.Contains(got, "Add lazytime") != c.want || strings.Contains(got, "nothing to do") == c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestBtrfsIsCountedAndNamed(t *testing.T) {
	for _, c := range []struct {
		fileSystem       string
		syncs, syncBytes int64
		isNamed          bool
	}{{"btrfs", 40_000, 74 << 10, true}, {"btrfs", 100, 74 << 10, false}, {"ext4", 40_000, 4 << 10, false}} {
		m := NewMeter()
		m.elapsed = func() time.Duration { return day }
		m.SetFileSystem(c.fileSystem)
		m.Add(Log, c.syncs*blockBytes, c.syncs)
		r := m.Report(nil)
		isNamed := strings.Contains(fmt.Sprint(r.Findings), "btrfs")
		if r.Total.BytesPerDay != float64(c.syncs*c.syncBytes) || isNamed != c.isNamed {
			t.Errorf("%+v: got %+v", c, r)
		}
	}
}

func TestLifeOfTheDevice(t *testing.T) {
	const aDay = 86400
	for want, d := range map[float64]*disks.Device{
		32_000: nil,
		400:    {SizeBytes: 8e9, WrittenBytes: 20e9, Seconds: 10 * aDay},
		100:    {SizeBytes: 8e9, WrittenBytes: 40e9, Seconds: 10 * aDay, WornPercent: 50},
		800:    {SizeBytes: 8e9, WrittenBytes: 1e9, Seconds: 600},        // an installation is not scaled up
		8000:   {SizeBytes: 8e9, WrittenBytes: 1e9, Seconds: 100 * aDay}, // the member writes more than before
	} {
		r := &Report{Total: Rate{BytesPerDay: 1e8}, Device: d}
		if endurance, text := r.LifeBasis(); r.LifeDays(endurance) != want {
			t.Errorf("got %v days, want %v: %s", r.LifeDays(endurance), want, text)
		}
	}
}

func TestLargeWritesDoNotCountAsRounding(t *testing.T) {
	r := &Report{Layers: make([]Layer, len(layers))}
	r.Layers[Log].Rate = Rate{BytesPerDay: 1 << 20, SyncsPerDay: 2}
	if got := r.roundingBytes(); got != 2*blockBytes {
		t.Errorf("two writes without zeros: got %v bytes of rounding, want %d", got, 2*blockBytes)
	}
}
