package releases

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestAllIsTheTable keeps the list equal to the table from which .ci/run builds the releases.
func TestAllIsTheTable(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/schema.md")
	if err != nil {
		t.Fatal(err)
	}

	var want []Release
	for _, row := range regexp.MustCompile(`(?m)^\| (v[0-9.]+) \| (\w+) \|`).FindAllStringSubmatch(string(text), -1) {
		want = append(want, Release{Version: row[1], Commit: row[2]})
	}
	want = slices.Compact(want) // a release has one row for each format

	if !slices.Equal(All, want) {
		t.Errorf("got %v, want %v", All, want)
	}
}
