package doctor

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"limpet/internal/testbed/membertest"
)

// TestManualHasAllFindings compares the IDs in the code with those in the tables of docs/doctor.md.
func TestManualHasAllFindings(t *testing.T) {
	const top = "../../../"
	inCode := map[string]bool{}
	idInCode := regexp.MustCompile(`(?:ID:|ID =|\.ID, [\w., ]+ =|\.add\([\w.]+,|\b(?:problem|add)\(|` +
		`\.(?:warn|addLine|addBackupWarning)\()\s*"([a-z0-9-]+)"`)
	for _, folder := range []string{"cluster", "server", "cli/internal/doctor", "cli/internal/k3s"} {
		files, err := filepath.Glob(top + folder + "/*.go")
		membertest.Must(t, err)
		for _, file := range files {
			source, err := os.ReadFile(file)
			membertest.Must(t, err)
			if strings.HasSuffix(file, "_test.go") || !strings.Contains(string(source), "internal/finding") {
				continue
			}
			for _, match := range idInCode.FindAllSubmatch(source, -1) {
				inCode[string(match[1])] = true
			}
		}
	}
	manual, err := os.ReadFile(top + "docs/doctor.md")
	membertest.Must(t, err)
	_, tables, _ := strings.Cut(string(manual), "\n## Findings\n")
	tables, _, _ = strings.Cut(tables, "\n## ")
	for _, row := range regexp.MustCompile("(?m)^\\| `([^|]+)` \\|").FindAllStringSubmatch(tables, -1) {
		for id := range strings.SplitSeq(row[1], "`, `") {
			if !inCode[id] {
				t.Errorf("docs/doctor.md has %s twice, or the code does not have it", id)
			}
			delete(inCode, id)
		}
	}
	if len(inCode) > 0 {
		t.Errorf("docs/doctor.md lacks the findings %v", slices.Sorted(maps.Keys(inCode)))
	}
}
