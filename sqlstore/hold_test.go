package sqlstore

import (
	"testing"
	"time"
)

// TestHold checks that a held view can be read after a compaction, and that each end of the hold
// lets the compaction finish.
func TestHold(t *testing.T) {
	for _, end := range []string{"release", "limit", "defragment", "adoption"} {
		t.Run(end, func(t *testing.T) {
			s := newStore(t, Config{TailBytes: -1})
			put(s, "a", "old")
			limit := time.Hour
			if end == "limit" {
				limit = time.Millisecond
			}
			plain := s.View()
			held, release := plain.Hold(limit)
			defer release()
			compact(t, s, put(s, "a", "new"))
			flush(t, s)
			onDiskWriter(t, s, func() { s.diskWriter.step() })
			if _, err := plain.Get("a"); !IsCompacted(err) {
				t.Errorf("without the hold: got %v, want ErrCompacted", err)
			}
			if row, err := held.Get("a"); end != "limit" && (err != nil || string(row.Value) != "old") {
				t.Errorf("with the hold: got %v, %v, want the old value", row, err)
			}
			switch end {
			case "release":
				release()
			case "defragment":
				if err := s.Defragment(t.Context()); err != nil || s.diskWriter.compactedFloor.Load() != s.Floor() {
					t.Fatalf("Defragment: got %v, with rows removed up to %d, want %d", err, s.diskWriter.compactedFloor.Load(), s.Floor())
				}
			case "adoption":
				leader := newStore(t, Config{})
				put(leader, "a", "old")
				compact(t, leader, put(leader, "a", "new"))
				put(leader, "b", "")
				adopt(t, s, leader)
			}
			waitCompacted(t, s)
			if row, err := held.Get("a"); !IsCompacted(err) {
				t.Errorf("after the hold: got %v, %v, want ErrCompacted", row, err)
			}
		})
	}
}

// TestOverlappingHolds checks that compactions finish although there is always some hold.
func TestOverlappingHolds(t *testing.T) {
	s := newStore(t, Config{})
	_, release := s.View().Hold(time.Hour)
	for range 3 {
		rev := put(s, "a", "1")
		compact(t, s, rev)
		_, next := s.View().Hold(time.Hour)
		compact(t, s, put(s, "a", "2"))
		release()
		if err := s.WaitCompacted(t.Context(), rev); err != nil {
			t.Fatal(err)
		}
		release = next
	}
	release()
}

// TestGetFromMemory checks that a row that is only on disk is not taken for a missing key.
func TestGetFromMemory(t *testing.T) {
	s := newStore(t, Config{TailBytes: -1})
	want := func(where string, wantRow, wantOK bool) {
		t.Helper()
		if row, ok := s.View().GetFromMemory("a"); (row != nil) != wantRow || ok != wantOK {
			t.Errorf("a key that is %s: got %v, %v, want a row: %v, ok: %v", where, row, ok, wantRow, wantOK)
		}
	}
	want("missing", false, true)
	rev := put(s, "a", "1")
	want("in the tail", true, true)
	flush(t, s)
	want("on disk", false, false)
	get(t, s, "a", rev)
	want("in the cache", true, true)
}

// TestViewWithinRevisionAfterHold checks that a view of the middle of a transaction does not lack keys after a
// compaction to the revision of that transaction. It needs the versions that the rest of the transaction has replaced.
func TestViewWithinRevisionAfterHold(t *testing.T) {
	s := newStore(t, Config{})
	put(s, "b", "old")
	w := s.Writer()
	w.Begin(0)
	w.Put("a", nil, 0)
	held, release := w.HoldView()
	defer release()
	w.Delete("b")
	rev := w.End()
	w.Publish(s.Applied() + 1)
	compact(t, s, rev)
	if row, err := held.Get("b"); row == nil || err != nil {
		t.Errorf("with the hold: got %v, %v, want the old value", row, err)
	}
	if err := s.Defragment(t.Context()); err != nil {
		t.Fatal(err)
	}
	waitCompacted(t, s)
	if row, err := held.Get("b"); !IsCompacted(err) {
		t.Errorf("after the hold: got %v, %v, want ErrCompacted", row, err)
	}
}
