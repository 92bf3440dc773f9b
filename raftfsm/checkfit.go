package raftfsm

import (
	"fmt"
	"os"
	"path/filepath"
)

// CheckFit returns an error if the log in dir does not continue a database that has the entries up to applied. Then one
// of them is old or incomplete, although each may be whole by itself. The member must not run. CheckFit changes
// nothing.
func CheckFit(dir string, applied uint64) error {
	if _, err := os.Stat(filepath.Join(dir, incomingName)); err == nil {
		return nil // the next start replaces both
	}
	var first uint64
	end, err := ReadLog(dir, func(e LogEntry) error {
		if first == 0 {
			first = e.Index
		}
		return nil
	})
	if err != nil {
		return err
	}
	man, err := readManifest(filepath.Join(dir, manifestName))
	if err != nil {
		man = new(manifest) // missing, or damaged, which CheckLog reports
	}
	if last := max(end.Last, man.Index, man.Image); applied > last {
		return fmt.Errorf("the database has index %d, but the raft log ends at index %d", applied, last)
	}
	if trimmed := max(max(first, 1)-1, man.Index); applied < trimmed {
		return fmt.Errorf("the database has index %d, but it had index %d before", applied, trimmed)
	}
	return nil
}
