// Package damage answers: what has this machine's disk changed or lost, and what of that was repaired?
package damage

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"limpet/safefile"
)

// FileName is the name of the history in a data directory. The file exists only after damage was found.
const FileName = "damage.json"

// maxUnrepaired bounds the findings that are remembered. Further ones are neither counted nor logged.
const maxUnrepaired = 100

// Finding is damage that is not repaired yet.
type Finding struct {
	File string `json:"file"`
	What string `json:"what"`
}

// Summary has what was found in a data directory since it was made.
type Summary struct {
	Found      int       `json:"found"`
	Repaired   int       `json:"repaired"`
	Unrepaired []Finding `json:"unrepaired,omitempty"`
	LastFound  time.Time `json:"last_found,omitzero"`
}

// History counts and logs damage. It is kept in a file, since many repairs restart the member. All methods may be
// called concurrently, and on nil, where they do nothing.
type History struct {
	path string
	log  *slog.Logger

	fileMu sync.Mutex // held while the file is written; locked before mu

	mu      sync.Mutex // guards summary
	summary Summary
}

// OpenHistory reads the history of a data directory. If the file is missing or damaged, the history is empty.
func OpenHistory(dir string, log *slog.Logger) *History {
	h := &History{path: filepath.Join(dir, FileName), log: log}
	data, err := os.ReadFile(h.path)
	if err != nil || json.Unmarshal(data, &h.summary) != nil {
		h.summary = Summary{}
	}
	return h
}

// Found notes that file does not have what was written to it. The same finding counts once until it is repaired.
func (h *History) Found(file string, what error) {
	finding := Finding{file, what.Error()}
	isNew := h.update(func(s *Summary) bool {
		if slices.Contains(s.Unrepaired, finding) || len(s.Unrepaired) >= maxUnrepaired {
			return false
		}
		s.Found++
		s.Unrepaired = append(s.Unrepaired, finding)
		s.LastFound = time.Now().UTC()
		return true
	})
	if isNew {
		h.log.Error("the disk has changed or lost data: replace this card or disk", "file", file, "error", what)
	}
}

// Repaired notes that all damage that was found in file is repaired. It does nothing if there was none.
func (h *History) Repaired(file, how string) {
	wasDamaged := h.update(func(s *Summary) bool {
		before := len(s.Unrepaired)
		s.Unrepaired = slices.DeleteFunc(s.Unrepaired, func(f Finding) bool { return f.File == file })
		s.Repaired += before - len(s.Unrepaired)
		return len(s.Unrepaired) < before
	})
	if wasDamaged {
		h.log.Warn("the damage is repaired", "file", file, "how", how)
	}
}

// Summary returns the current state. It never waits for the disk.
func (h *History) Summary() Summary {
	if h == nil {
		return Summary{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.summary
	s.Unrepaired = slices.Clone(s.Unrepaired)
	return s
}

// update calls change, and writes the file if that returns true. It returns the result of change.
func (h *History) update(change func(*Summary) bool) bool {
	if h == nil {
		return false
	}
	h.mu.Lock()
	changed := change(&h.summary)
	h.mu.Unlock()
	if !changed {
		return false
	}
	h.fileMu.Lock()
	defer h.fileMu.Unlock()
	data, err := json.Marshal(h.Summary())
	if err == nil {
		err = safefile.Write(h.path, append(data, '\n'))
	}
	if err != nil {
		h.log.Warn("the count of damage will be lost at the next start", "error", err)
	}
	return true
}
