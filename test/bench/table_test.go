package main

import (
	"errors"
	"strings"
	"testing"
)

func TestNumber(t *testing.T) {
	for _, c := range []struct {
		value float64
		want  string
	}{
		{0, "0.00"}, {0.0123, "0.012"}, {0.99951, "1.00"}, {1, "1.00"}, {9.994, "9.99"}, {9.996, "10.0"},
		{99.94, "99.9"}, {99.96, "100"}, {999, "999"}, {1000, "1\u202f000"}, {1234567, "1\u202f234\u202f567"},
		{-1234, "-1\u202f234"}, {-0.5, "-0.500"},
	} {
		if got := formatNumber(c.value); got != c.want {
			t.Errorf("formatNumber(%v) = %q, want %q", c.value, got, c.want)
		}
	}
}

// testRow has two rates, a cost and a secondary metric.
var testRow = &row{name: "work", metrics: []metric{
	{id: "work.rate", title: "works/s", unit: "/s"},
	{id: "work.cpu", title: "CPU per work", unit: "µs", isCost: true},
	{id: "work.free", title: "free works/s", unit: "/s"},
	{id: "work.p99", title: "p99", unit: "ms", isCost: true, secondary: true},
}}

func TestTables(t *testing.T) {
	limpet, etcd, kine := &side{name: "limpet"}, &side{name: "etcd"}, &side{name: "kine"}
	rec := newRecorder()
	for round := range 3 {
		r := float64(round)
		rec.add(limpet, sample{"work.rate": 2000 + 100*r, "work.cpu": 60 + r, "work.free": 5, "work.p99": 1.5})
		rec.add(etcd, sample{"work.rate": 1000, "work.cpu": 100, "work.free": 4, "work.p99": 3})
	}
	rec.fail(testRow, kine, "1/3", errors.New("too tired\nand a stack"))

	names := []string{"limpet", "etcd", "kine"}
	want := strings.Join([]string{
		"| row | limpet | etcd | kine | limpet/etcd |",
		"|---|---:|---:|---:|---:|",
		"| works/s (1/s) | 2 100 (2 000–2 200) | 1 000 | – | 2.10× (2.00–2.20) |",
		"| ↓ CPU per work (µs) | 61.0 (60.0–62.0) | 100 | – | 0.61× (0.60–0.62) |",
		"| free works/s (1/s) | 5.00 | 4.00 | – | 1.25× (1.25–1.25) |",
		""}, "\n")
	plain := func(s string) string { return strings.ReplaceAll(s, "\u202f", " ") }
	if got := plain(commonTable([]*row{testRow}, names, rec, false)); got != want {
		t.Errorf("commonTable:\n%s\nwant:\n%s", got, want)
	}
	want = strings.Join([]string{
		"| row | limpet | etcd | kine | limpet/etcd |",
		"|---|---:|---:|---:|---:|",
		"| ↓ p99 (ms) | 1.50 | 3.00 | – | 0.50× (0.50–0.50) |",
		""}, "\n")
	if got := plain(commonTable([]*row{testRow}, names, rec, true)); got != want {
		t.Errorf("commonTable:\n%s\nwant:\n%s", got, want)
	}
	if got := rec.missing(); len(got) != 1 || got[0] != "work, kine: round 1/3: too tired" {
		t.Errorf("missing = %q, want the first line of kine's reason", got)
	}
	rec.fail(testRow, etcd, "3/3", errors.New("it fell over"))
	if got := rec.missing(); len(got) != 2 || got[0] != "work, etcd: round 3/3: it fell over" {
		t.Errorf("missing = %q, want etcd's reason and round first", got)
	}
	if !rec.failed {
		t.Error("a failed server does not count as a failure of the run")
	}
}

func TestMetricIDsAreUnique(t *testing.T) {
	seen := map[string]string{}
	for _, r := range allRows() {
		for _, m := range r.metrics {
			if other, ok := seen[m.id]; ok {
				t.Errorf("metric %s is in rows %s and %s", m.id, other, r.name)
			}
			seen[m.id] = r.name
			if !strings.HasPrefix(m.id, r.name+".") {
				t.Errorf("metric %s does not start with the name of its row %s", m.id, r.name)
			}
			if m.title == "" || m.unit == "" {
				t.Errorf("metric %s has title %q and unit %q", m.id, m.title, m.unit)
			}
		}
	}
}

func TestSelectRows(t *testing.T) {
	got, err := selectRows("size,put1")
	if err != nil || len(got) != 2 || got[0].name != "put1" || got[1].name != "size" {
		t.Errorf("selectRows(size,put1) = %v, %v; want put1 and size in the table's order", got, err)
	}
	if _, err := selectRows("put2"); err == nil || !strings.Contains(err.Error(), "put200") {
		t.Errorf("selectRows(put2): %v, want an error that lists the rows", err)
	}
}

func TestEveryRowButIdleIsInOneGroup(t *testing.T) {
	single, err := selectRows("single")
	if err != nil {
		t.Fatal(err)
	}
	three, err := selectRows("x3")
	if err != nil {
		t.Fatal(err)
	}
	const ownTables = 4 // idle, large, restore and calls
	others := ownTables + len(seriesRows()) + len(cardRows()) + len(kubeRows()) + len(syncRows()) + len(pullRows())
	others += len(networkRows()) + len(linkRows()) + len(failoverRows()) + len(waitRows())
	others += len(startRows()) + 1 // and cardsmall
	if len(single) == 0 || len(three) == 0 || others+len(single)+len(three) != len(allRows()) {
		t.Errorf("%d single rows and %d of three members, of %d", len(single), len(three), len(allRows()))
	}
	if got, err := selectRows("x3,put1,kill"); err != nil || len(got) != len(three)+1 {
		t.Errorf("selectRows(x3,put1,kill) = %d rows, %v; want those of x3 and put1", len(got), err)
	}
}

func TestRowsOfKine(t *testing.T) {
	b := &bench{sides: []*side{{name: "kine", kubernetesOnly: true}}}
	var rows []string
	for _, r := range allRows() {
		if len(b.sidesOf(r)) > 0 && !r.onCard {
			rows = append(rows, r.name)
		}
	}
	if got, want := strings.Join(rows, ","), "idle,put1,put200,get200,list"; got != want {
		t.Errorf("rows of kine: got %s, want %s", got, want)
	}
}

func TestPutTitles(t *testing.T) {
	for _, c := range []struct {
		shape putLoad
		want  string
	}{
		{putLoad{clients: 1, members: 1}, "1 client in sequence"},
		{putLoad{clients: 200, members: threeMembers}, "200 clients, 3 members"},
		{putLoad{clients: 1, members: threeMembers, leaderOnly: true}, "1 client in sequence at the leader, 3 members"},
	} {
		if got := c.shape.describeClients(); got != c.want {
			t.Errorf("describeClients(%+v) = %q, want %q", c.shape, got, c.want)
		}
	}
}
