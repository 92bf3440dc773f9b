package sqlstore

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"limpet/internal/sim"
	"limpet/testtime"
)

// TestUnloggedEntriesStayInMemory tries each way in which published changes get into the file.
func TestUnloggedEntriesStayInMemory(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		s := newStore(t, Config{Path: filepath.Join(sim.TempDir(t), "limpet.db"), FlushBytes: 1, MaxPending: 1000})
		put(s, "k", "logged")
		flush(t, s)
		logged := s.Applied()

		s.Writer().SetUnlogged(true)
		compact(t, s, put(s, "k", strings.Repeat("x", 2000))) // Publish must not wait for room
		time.Sleep(time.Hour)
		for name, err := range map[string]error{
			"Defragment":   s.Defragment(t.Context()),
			"Image":        s.Image(t.Context(), func(int64) error { return nil }, io.Discard),
			"SetChecksums": s.SetChecksums(t.Context(), !s.HasChecksums()),
		} {
			if !errors.Is(err, errUnlogged) {
				t.Errorf("%s: got %v, want errUnlogged", name, err)
			}
		}
		if s.Durable() != logged || s.HasRoom() || s.Err() != nil {
			t.Fatalf("got durable index %d, room %t, %v; want %d, no room", s.Durable(), s.HasRoom(), s.Err(), logged)
		}

		s.Writer().SetUnlogged(false)
		testtime.Until(t, "the flush", func() bool { return s.Durable() == s.Applied() })
		logged = s.Applied()
		s.Writer().SetUnlogged(true)
		put(s, "k", "not in the log")
		if s = restart(t, s, true); s.Applied() != logged {
			t.Errorf("after Close: got index %d, want %d", s.Applied(), logged)
		}
	})
}
