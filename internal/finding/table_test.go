package finding

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"limpet/test/testbed/golden"
)

// TestReferenceOfFindings writes the list in docs/reference.md from the table. The meanings are in a file, since the
// program has no use for them.
func TestReferenceOfFindings(t *testing.T) {
	text, err := os.ReadFile("testdata/meanings.txt")
	if err != nil {
		t.Fatal(err)
	}

	list := "| ID and usual level | meaning |\n|---|---|\n"
	missing := maps.Clone(rows)
	for _, line := range regexp.MustCompile(`(?m)^([^#:\n]+): (.+)`).FindAllStringSubmatch(string(text), -1) {
		var kinds []string
		for id := range strings.FieldsSeq(line[1]) {
			if missing[id] == nil {
				t.Fatalf("testdata/meanings.txt has %s twice, or the table does not have it", id)
			}
			kinds = append(kinds, fmt.Sprintf("`%s` (%s)", id, rows[id].level))
			delete(missing, id)
		}
		list += "| " + strings.Join(kinds, ", ") + " | " + line[2] + " |\n"
	}

	if len(missing) > 0 {
		t.Fatalf("testdata/meanings.txt lacks the findings %v", slices.Sorted(maps.Keys(missing)))
	}
	golden.KeepSection(t, "../../docs/reference.md", "findings", list)
}

// TestEachCommandIsAccountedFor requires for each problem a test that ends it with its command, or a reason.
func TestEachCommandIsAccountedFor(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../test/e2e/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, table, _ := strings.Cut(read("PROOFS.md"), "\n## Commands of findings\n")
	table, _, _ = strings.Cut(table, "\n## ")

	for id, r := range rows {
		line := regexp.MustCompile("(?m)^[|].*`" + id + "`").FindString(table)
		if line == "" && r.level != OK {
			t.Errorf("test/e2e/PROOFS.md lacks %s under Commands of findings", id)
		}
		file := regexp.MustCompile(`install/\w+\.go`).FindString(line)
		if file != "" && !strings.Contains(read("shipping/"+file), id) {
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
