package sqlstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
)

// TestBatchBeyondTheJournal checks that a batch keeps no more updates than the journal can take, and that readers
// notice the missing ones.
func TestBatchBeyondTheJournal(t *testing.T) {
	const journalBytes = 8 << 10
	s, err := Open(Config{Path: filepath.Join(t.TempDir(), "db"), Owner: 1, JournalBytes: journalBytes})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	w := s.Writer()
	deleteRecords := func(index uint64, n int) {
		w.SetIndex(index)
		w.Begin(0)
		for i := range n {
			w.DeleteRecord("v2", fmt.Sprint("/", i))
		}
		w.End()
	}
	deleteRecords(1, 1)
	w.Publish(1)
	deleteRecords(2, 1000)
	deleteRecords(3, 2)
	if len(w.entries) > journalBytes/RowOverhead {
		t.Errorf("the batch has %d updates for the journal", len(w.entries))
	}
	w.Publish(3)
	if _, err := s.Journal().between(1, 3); !errors.Is(err, ErrNotInJournal) {
		t.Errorf("got %v after index 1, want that updates are missing", err)
	}
	if entries, err := s.Journal().between(2, 3); err != nil || len(entries) != 2 {
		t.Errorf("got %d updates and %v after index 2, want 2", len(entries), err)
	}
}
