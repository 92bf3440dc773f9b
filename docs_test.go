package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"limpet/raftfsm"
)

// namedTest matches a test as the documents name it: package.Test.
var namedTest = regexp.MustCompile("`([a-z0-9/]+)\\.((?:Test|Fuzz)[A-Za-z0-9]+)`")

// readText returns the content of a file.
func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// threatStatements returns the listeners and the items of lists in the threat model, each as one line.
func threatStatements(t *testing.T) []string {
	t.Helper()
	_, text, _ := strings.Cut(readText(t, "docs/threat-model.md"), "\n|---|---|---|")
	text = regexp.MustCompile(`(?s)### Not prevented.*?\n## `).ReplaceAllString(text, "")
	text = strings.ReplaceAll(text, "\n  ", " ")
	var statements []string
	for _, found := range regexp.MustCompile(`(?m)^[-|] (.+)`).FindAllStringSubmatch(text, -1) {
		statements = append(statements, found[1])
	}
	return statements
}

// TestThreatModelIsProved checks that test/e2e/PROOFS.md names tests for each statement of the threat model, in the
// same order, and that these tests exist.
func TestThreatModelIsProved(t *testing.T) {
	_, table, _ := strings.Cut(readText(t, "test/e2e/PROOFS.md"), "| statement | proof |\n|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(strings.TrimSpace(table), "\n")
	statements := threatStatements(t)
	if len(rows) != len(statements) {
		t.Fatalf("the threat model has %d statements, and test/e2e/PROOFS.md has proofs for %d",
			len(statements), len(rows))
	}
	for i, row := range rows {
		beginning, proof, _ := strings.Cut(strings.TrimPrefix(row, "| "), " | ")
		if !strings.HasPrefix(statements[i], strings.TrimSuffix(beginning, " …")) {
			t.Errorf("got a proof for %q, want one for %q", beginning, statements[i])
		}
		tests := namedTest.FindAllStringSubmatch(proof, -1)
		if len(tests) == 0 {
			t.Errorf("no test is named in the row: %s", row)
		}
		for _, n := range tests {
			if !hasTest(t, n[1], n[2]) {
				t.Errorf("package %s has no test %s, which this row names: %s", n[1], n[2], row)
			}
		}
	}
}

// hasTest reports whether a test file of the folder has the test.
func hasTest(t *testing.T, folder, name string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		code, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(code), "\nfunc "+name+"(") {
			return true
		}
	}
	return false
}

// linkPattern matches a link to a file, to a heading, or to both. The file is relative to the document.
var linkPattern = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)

// TestLinksLeadSomewhere checks that the files and headings exist that the documents link to.
func TestLinksLeadSomewhere(t *testing.T) {
	docs := []string{"CHANGELOG.md", "SECURITY.md", "cli/cmd/history/revert/DESIGN.md"}
	for _, pattern := range []string{"docs/*.md", "test/e2e/*.md", "*/DESIGN.md", "*/*/DESIGN.md"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		docs = append(docs, files...)
	}

	links := 0
	for _, doc := range append(docs, "README.md", "CONTRIBUTING.md", "ARCHITECTURE.md") {
		text, err := os.ReadFile(doc)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range linkPattern.FindAllStringSubmatch(string(text), -1) {
			links++
			target := doc
			if found[1] != "" {
				target = filepath.Join(filepath.Dir(doc), found[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", doc, found[1], err)
			} else if found[2] != "" && !hasHeading(t, target, found[2]) {
				t.Errorf("%s links to #%s, and %s has no such heading", doc, found[2], target)
			}
		}
	}
	if links < 10 {
		t.Errorf("found %d links, want at least 10", links)
	}
}

// notInAnchors matches the characters of a heading that are left out in its anchor.
var notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// hasHeading reports whether a document has a heading with this anchor.
func hasHeading(t *testing.T, doc, anchor string) bool {
	t.Helper()
	text, err := os.ReadFile(doc)
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(string(text), -1) {
		if strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(found[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// TestMessagesAreWritten checks that the code has each message that docs/troubleshooting.md explains.
func TestMessagesAreWritten(t *testing.T) {
	text, err := os.ReadFile("docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	tables, _, _ := strings.Cut(string(text), "\n| sign |") // messages of other programs
	var code strings.Builder
	for _, pattern := range []string{"*/*.go", "*/*/*.go", "*/*/*/*.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if strings.HasSuffix(f, "_test.go") {
				continue
			}
			source, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			code.Write(source)
		}
	}
	lines := 0
	for _, found := range regexp.MustCompile("(?m)^\\| `([^`]+?)(?: …)?` \\|").FindAllStringSubmatch(tables, -1) {
		lines++
		if !strings.Contains(code.String(), strings.ReplaceAll(found[1], "…", "%s")) {
			t.Errorf("docs/troubleshooting.md explains the message %q, which is not in the code", found[1])
		}
	}
	if lines < 20 {
		t.Errorf("found %d messages, want at least 20", lines)
	}
}

// TestOneLimitForSlowDisks checks that the alert rules and the guides have the limits that the code has.
func TestOneLimitForSlowDisks(t *testing.T) {
	slowMs, stalledSeconds := raftfsm.SlowSync.Milliseconds(), raftfsm.StalledSync.Seconds()
	for _, c := range []struct {
		file, pattern string
		want          any
	}{
		{"deploy/monitoring/alerts.yaml", `quantile\(0\.99, .*wal_fsync.* > (\S+)`, raftfsm.SlowSync.Seconds()},
		{"deploy/monitoring/alerts.yaml", `current_write_seconds\S* >= (\S+)`, stalledSeconds},
		{"docs/slow.md", "`DISK p99`[^.|]*?(\\d+) ms", slowMs},
		{"docs/operations.md", "`stalled`[^.|]*?(\\d+) s", stalledSeconds},
	} {
		text, err := os.ReadFile(c.file)
		if err != nil {
			t.Fatal(err)
		}
		places := regexp.MustCompile(c.pattern).FindAllStringSubmatch(string(text), -1)
		if len(places) == 0 {
			t.Errorf("%s has nothing that matches %s", c.file, c.pattern)
		}
		for _, found := range places {
			if found[1] != fmt.Sprint(c.want) {
				t.Errorf("%s: got %q, want the limit %v", c.file, found[0], c.want)
			}
		}
	}
}

// TestFiguresAreMeasured checks that each figure in the README's table is the right cell of test/bench/RESULTS.md.
func TestFiguresAreMeasured(t *testing.T) {
	results, err := os.ReadFile("test/bench/RESULTS.md")
	if err != nil {
		t.Fatal(err)
	}
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	const (
		limpet, etcd, kine = "single server | limpet", "single server | etcd", "no elections | kine"
		livedIn            = "lived-in, elections, 1 member | "
		puts               = "puts/s, 200 clients (1/s)"
		silent             = "↓ time without writes after SIGSTOP of the leader, 3 members (ms)"
		failed             = "↓ the leader loses power: errors (1)"
		read               = "↓ syncs of 30 ms: linearizable read beside the writes of 2 clients (ms)"
		stall              = "↓ longest time without a renewal (one every 2 s), card stalled at the leader"
		outage             = "↓ a host is cut off for 4 s: first write afterwards, median (s)"
	)
	cell := func(row string, column int) string { return lastCell(string(results), row, column) }
	idle := func(column int) []string {
		return []string{cell(limpet, column), cell(etcd, column), cell(kine, column)}
	}
	day := func(row string) string { return cell(row+", a day", 0) }
	all := func(row string) []string { return []string{cell(row, 0), cell(row, 1), cell(row, 2)} }
	want := [][]string{
		{day(limpet), day(etcd), day(kine)},
		idle(1), idle(5),
		{day(livedIn + "limpet"), day(livedIn + "etcd"), day("lived-in, no elections | kine")},
		all(puts),
		all("↓ p99 of Kubernetes writes during a compaction (ms)"),
		{cell(read, 1), cell(read, beforeRatio), "–"},
		{cell(silent, 0), cell(silent, 1), "–"},
		{cell(failed, 0), cell(failed, beforeRatio), "–"},
		{cell(stall+", renewals held (s)", 0), cell(stall+" (s)", 1), "–"},
		{cell(outage, 0), cell(outage, beforeRatio), "–"},
	}
	_, table, _ := strings.Cut(strings.ReplaceAll(string(readme), "**", ""), "---:|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")
	if len(rows) != len(want) {
		t.Fatalf("the README has %d rows of figures, want %d", len(rows), len(want))
	}
	for i, row := range rows {
		if cells := "| " + strings.Join(want[i], " | ") + " |"; !strings.HasSuffix(row, cells) {
			t.Errorf("got the row %s, want the figures %s", row, cells)
		}
	}
}

// beforeRatio is the column before the last. It is etcd's, whether or not a table has one for an earlier release.
const beforeRatio = -2

// lastCell returns the median in a cell of the last table row with this beginning. Column 0 follows the beginning,
// and -1 is the last.
func lastCell(tables, beginning string, column int) string {
	parts := strings.Split(tables, "\n| "+beginning+" | ")
	if len(parts) < 2 {
		return "no row " + beginning
	}

	line, _, _ := strings.Cut(parts[len(parts)-1], " |\n")
	cells := strings.Split(line, " |")
	if column < 0 {
		column += len(cells)
	}
	median, _, _ := strings.Cut(cells[column], " (")
	return strings.TrimSpace(median)
}
