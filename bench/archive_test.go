package main

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeReport returns a report in which every metric of the rows has the same value on all sides.
func fakeReport(t *testing.T, command, rows string, value float64, sides ...string) report {
	t.Helper()
	selected, err := selectRows(rows)
	if err != nil {
		t.Fatal(err)
	}
	p := report{command: command, rows: selected, rec: newRecorder(), duration: 1, machine: machine{cores: 1},
		config: config{revisions: 50_000}}
	for _, name := range sides {
		s := &side{name: name}
		p.sides = append(p.sides, s)
		for _, r := range selected {
			for _, m := range r.metrics {
				p.rec.add(s, sample{m.id: value})
			}
		}
	}
	return p
}

func TestLaterRunsReplaceOnlyTheirRows(t *testing.T) {
	first := fakeReport(t, "first", "put1,put200,restart", 111, "limpet", "etcd")
	first.rec.remark("put1: outdated remark")
	first.rec.remark("put200: valid remark")
	last := fakeReport(t, "last", "put1,put200", 444, "limpet", "etcd")
	last.rec.fail(last.rows[1], last.sides[1], "2/3", errors.New("it fell over"))
	dir := t.TempDir()
	for _, p := range []report{first, fakeReport(t, "outdated run", "put1", 222, "limpet", "etcd"),
		fakeReport(t, "kine", "put1", 333, "kine"), last} {
		if err := save(dir, p.savedRun()); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "RESULTS.md"))
	if err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string]int{
		"| puts/s, 1 client in sequence (1/s) | 444 | 444 | 333 |": 1,
		"| puts/s, 200 clients (1/s) | 111 | 111 | 1.00× |":        1,
		"| ↓ restart with 50 k revisions (s) | 111 |":              1,
		"rows: put200, restart":                                    1, "valid remark": 1, method: 1, limits["put1"]: 1, "outdated": 0,
	} {
		if got := strings.Count(string(text), part); got != want {
			t.Errorf("RESULTS.md has %q %d times, want %d", part, got, want)
		}
	}
}

func TestDamagedArchiveIsRefused(t *testing.T) {
	for _, text := range []string{"[", `[{"figures":["put1.rate"]}]`, `[{"figures":["put1.rate etcd x"]}]`} {
		dir := t.TempDir()
		if err := replaceFile(filepath.Join(dir, samplesFile), text); err != nil {
			t.Fatal(err)
		}
		if err := save(dir, fakeReport(t, "", "put1", 1, "kine").savedRun()); err == nil {
			t.Errorf("save over %s gave no error", text)
		}
	}
}

func TestChartsAreValidAndShown(t *testing.T) {
	for _, value := range []float64{0, 5} {
		files := generatedFiles(archive{fakeReport(t, "", "", value, "limpet", "etcd").savedRun()})
		results := files["RESULTS.md"]
		delete(files, "RESULTS.md")
		if want := 1 + len(seriesRows()); len(files) != want {
			t.Errorf("got %d charts, want %d", len(files), want)
		}
		for path, svg := range files {
			if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil || strings.Contains(svg, "NaN") || strings.Contains(svg, "%!") {
				t.Errorf("%s with values of %v is invalid: %v\n%s", path, value, err, svg)
			}
			if !strings.Contains(results, "]("+path+")") {
				t.Errorf("RESULTS.md does not show %s", path)
			}
		}
	}
}

func TestEveryRowHasItsLimit(t *testing.T) {
	for _, r := range allRows() {
		if text := limits[r.name]; !strings.HasSuffix(text, ".") || strings.Contains(text, ". ") {
			t.Errorf("limit of %s: got %q, want one sentence", r.name, text)
		}
	}
	if len(limits) != len(allRows()) {
		t.Errorf("got %d limits for %d rows", len(limits), len(allRows()))
	}
}

func TestGeneratedFilesAreCurrent(t *testing.T) {
	a, err := readArchive(".")
	if err != nil {
		t.Fatal(err)
	}
	if len(a) == 0 {
		t.Skip("no " + samplesFile)
	}
	for path, want := range generatedFiles(a) {
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s does not match %s (read error: %v); run go run . -render", path, samplesFile, err)
		}
	}
}
