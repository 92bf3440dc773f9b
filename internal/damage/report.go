package damage

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// maxReportedFiles bounds Report.Files.
const maxReportedFiles = 5

// Report is what status shows of a Summary. It names no key, since every user may read it.
type Report struct {
	Found     int       `json:"found"` // since the data came onto this disk
	Repaired  int       `json:"repaired"`
	Files     []string  `json:"damaged_files,omitempty"` // names of the files that are damaged now
	LastFound time.Time `json:"last_found,omitzero"`
}

// Report returns nil if there is no damage, and the present disk has had none.
func (s Summary) Report() *Report {
	if s.Found == 0 && len(s.Unrepaired) == 0 {
		return nil
	}
	r := &Report{Found: s.Found, Repaired: s.Repaired, LastFound: s.LastFound}
	for _, f := range s.Unrepaired {
		name := filepath.Base(f.File)
		if len(r.Files) < maxReportedFiles && !slices.Contains(r.Files, name) {
			r.Files = append(r.Files, name)
		}
	}
	return r
}

// Text returns the report about the machine with this name, and what to do, for people.
func (r Report) Text(name string) string {
	const check = "run limpet check on that node"
	files := strings.Join(r.Files, ", ")
	if r.Found == 0 {
		return fmt.Sprintf("%s has damage from its earlier disk in %s: %s", name, files, check)
	}
	const text = "the disk of %s has corrupted or lost data (%d found, %d repaired, the last on %s): replace this card"
	warning := fmt.Sprintf(text, name, r.Found, r.Repaired, r.LastFound.Format(time.DateOnly))
	if files == "" {
		return warning
	}
	return fmt.Sprintf("%s. Not repaired yet: %s; if that lasts, %s", warning, files, check)
}
