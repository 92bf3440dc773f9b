package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// samplesFile is the name of the archive's file.
const samplesFile = "samples.json"

// archive holds the runs that the current figures come from, the oldest first.
//
// Invariant: only one run has figures of a given row and side.
type archive []savedRun

// savedRun holds the circumstances of a run, and its figures that no later run has replaced.
type savedRun struct {
	Date       string            `json:"date"`
	Command    string            `json:"command"`
	Versions   map[string]string `json:"versions"` // by side
	Machine    string            `json:"machine"`
	Conditions string            `json:"conditions"`
	Revisions  int               `json:"revisions"` // of the restart row
	Remarks    []string          `json:"remarks,omitempty"`
	Figures    []savedFigure     `json:"figures"`
}

// savedFigure holds the values of one metric and one side, round by round. It is one line of the file, so
// that diffs are readable: "put1.rate limpet 1955 1642 2148".
type savedFigure struct {
	metric, side string
	values       []float64
}

// MarshalText returns the line of the file.
func (f savedFigure) MarshalText() ([]byte, error) {
	text := []byte(f.metric + " " + f.side)
	for _, v := range f.values {
		text = fmt.Appendf(text, " %.6g", v)
	}
	return text, nil
}

// UnmarshalText parses a line of the file.
func (f *savedFigure) UnmarshalText(text []byte) error {
	fields := strings.Fields(string(text))
	if len(fields) < 3 {
		return fmt.Errorf("figure %q: want a metric, a side and values", text)
	}
	*f = savedFigure{metric: fields[0], side: fields[1]}
	for _, field := range fields[2:] {
		v, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return fmt.Errorf("figure %q: %w", text, err)
		}
		f.values = append(f.values, v)
	}
	return nil
}

// rowOf returns the name of the row that has the metric.
func rowOf(metricID string) string {
	name, _, _ := strings.Cut(metricID, ".")
	return name
}

// readArchive reads the archive in dir. It is empty if the file does not exist.
func readArchive(dir string) (archive, error) {
	path := filepath.Join(dir, samplesFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var a archive
	if err := json.Unmarshal(text, &a); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return a, nil
}

// save adds a run to the archive in dir, and writes RESULTS.md and the charts.
func save(dir string, run savedRun) error {
	a, err := readArchive(dir)
	if err != nil {
		return err
	}
	a.add(run)
	text, err := json.MarshalIndent(a, "", "\t")
	if err != nil {
		return err
	}
	if err := replaceFile(filepath.Join(dir, samplesFile), string(text)+"\n"); err != nil {
		return err
	}
	return render(dir)
}

// replaceFile writes a file and creates its folder. If it fails, the old content stays.
func replaceFile(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// add appends a run. It drops the figures that the run replaces, the remarks on their rows, and runs that
// have no figures left.
func (a *archive) add(run savedRun) {
	replaced := map[cell]bool{}
	for _, f := range run.Figures {
		replaced[cell{rowOf(f.metric), f.side}] = true
	}
	for i := range *a {
		old := &(*a)[i]
		before := old.rowNames()
		old.Figures = slices.DeleteFunc(old.Figures, func(f savedFigure) bool { return replaced[cell{rowOf(f.metric), f.side}] })
		old.Remarks = slices.DeleteFunc(old.Remarks, func(text string) bool {
			name, _, _ := strings.Cut(text, ":")
			return slices.Contains(before, name) && !slices.Contains(old.rowNames(), name)
		})
	}
	*a = slices.DeleteFunc(append(*a, run), func(r savedRun) bool { return len(r.Figures) == 0 })
}

// figures returns the rows that have figures, in the order of the tables, and the figures.
func (a archive) figures() ([]*row, *recorder) {
	rec, runOf := newRecorder(), map[string]*savedRun{}
	for i, run := range a {
		for _, f := range run.Figures {
			rec.values[cell{f.metric, f.side}] = f.values
			runOf[rowOf(f.metric)] = &a[i]
		}
	}
	rows := slices.DeleteFunc(allRows(), func(r *row) bool { return runOf[r.name] == nil })
	for _, r := range rows {
		if r.name == "restart" {
			setRestartTitle(r, runOf[r.name].Revisions)
		}
	}
	return rows, rec
}

// sides returns the sides that have figures.
func (a archive) sides() []string {
	return slices.DeleteFunc(slices.Clone(sideNames), func(name string) bool {
		return !slices.ContainsFunc(a, func(r savedRun) bool { return r.hasSide(name) })
	})
}

func (r savedRun) hasSide(name string) bool {
	return slices.ContainsFunc(r.Figures, func(f savedFigure) bool { return f.side == name })
}

// rowNames returns the rows that have figures from this run.
func (r savedRun) rowNames() []string {
	var names []string
	for _, f := range r.Figures {
		names = append(names, rowOf(f.metric))
	}
	return slices.Compact(names)
}

// markdown describes the run as an item of a Markdown list.
func (r savedRun) markdown() string {
	lines := []string{fmt.Sprintf("- %s: `%s`", r.Date, r.Command), "rows: " + strings.Join(r.rowNames(), ", ")}
	for _, name := range sideNames {
		if r.hasSide(name) {
			lines = append(lines, name+": "+r.Versions[name])
		}
	}
	return strings.Join(slices.Concat(lines, []string{r.Conditions}, r.Remarks), "\n  - ") + "\n"
}
