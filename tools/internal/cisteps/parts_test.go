package cisteps

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var workflowParts = regexp.MustCompile(`(?m)^ +part: \[([^]]+)\]`)

// TestEveryPartIsListed checks that the workflow runs each part of the full tier, and that CONTRIBUTING.md names it.
func TestEveryPartIsListed(t *testing.T) {
	out, err := exec.Command("../../../.ci/run", "full").Output()
	if err != nil {
		t.Fatal(err)
	}
	parts := slices.Sorted(strings.FieldsSeq(string(out)))

	list := workflowParts.FindStringSubmatch(readFromRoot(t, ".github/workflows/test.yml"))
	if list == nil {
		t.Fatal("the workflow has no list of parts")
	}
	nightly := slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(list[1], ",", " ")))
	if !slices.Equal(nightly, parts) {
		t.Errorf("the workflow has the parts %q, want %q", nightly, parts)
	}

	guide := readFromRoot(t, "CONTRIBUTING.md")
	for _, part := range parts {
		if !regexp.MustCompile("(?m)^\\|[^|]*`" + part + "`").MatchString(guide) {
			t.Errorf("CONTRIBUTING.md has no row for the part %s", part)
		}
	}
}
