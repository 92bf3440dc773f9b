package finding

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestManualHasAllFindings compares the IDs and the usual levels in the table with those in docs/doctor.md.
func TestManualHasAllFindings(t *testing.T) {
	manual, err := os.ReadFile("../../docs/doctor.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tables, _ := strings.Cut(string(manual), "\n## Findings\n")
	tables, _, _ = strings.Cut(tables, "\n## ")
	missing := maps.Clone(rows)
	for _, cells := range regexp.MustCompile("(?m)^[|] `([^|]+)` [|]([^|]+)").FindAllStringSubmatch(tables, -1) {
		for id := range strings.SplitSeq(cells[1], "`, `") {
			if r := missing[id]; r == nil {
				t.Errorf("docs/doctor.md has %s twice, or the table does not have it", id)
			} else if !strings.Contains(cells[2], string(r.level)) {
				t.Errorf("docs/doctor.md gives %s the level %q, want %s", id, cells[2], r.level)
			}
			delete(missing, id)
		}
	}
	if len(missing) > 0 {
		t.Errorf("docs/doctor.md lacks the findings %v", slices.Sorted(maps.Keys(missing)))
	}
}

// TestEachCommandIsAccountedFor requires for each problem a test that ends it with its command, or a reason.
func TestEachCommandIsAccountedFor(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../e2e/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, table, _ := strings.Cut(read("README.md"), "\n## Commands of findings\n")
	table, _, _ = strings.Cut(table, "\n## ")

	for id, r := range rows {
		line := regexp.MustCompile("(?m)^[|].*`" + id + "`").FindString(table)
		if line == "" && r.level != OK {
			t.Errorf("e2e/README.md lacks %s under Commands of findings", id)
		}
		file := regexp.MustCompile(`install/\w+\.go`).FindString(line)
		if file != "" && !strings.Contains(read(file), id) {
			t.Errorf("%s does not test %s", file, id)
		}
	}
}

func TestSortListsCausesFirst(t *testing.T) {
	loss, broken, full := NextLoss.New(""), DiskError.About("a", ""), LowSpace.About("a", "")
	otherFull, later := LowSpace.About("b", ""), Finding{ID: "of-a-later-release", Level: Warning}
	critical := NextLoss.At(Critical).New("")
	for name, c := range map[string]struct{ list, want List }{
		"a chain":               {List{loss, later, broken, full}, List{full, broken, loss, later}},
		"a broken chain":        {List{later, loss, full}, List{later, loss, full}},
		"another member":        {List{broken, otherFull}, List{broken, otherFull}},
		"the worst stays first": {List{broken, critical}, List{critical, broken}},
	} {
		for range 2 { // a command sorts again what a member has sorted
			c.list.Sort()
			if !slices.Equal(c.list, c.want) {
				t.Errorf("%s: got %v, want %v", name, c.list, c.want)
			}
		}
	}
}
