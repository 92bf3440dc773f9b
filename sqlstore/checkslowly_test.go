package sqlstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"limpet/internal/sim"
)

// In each pause the file changes in every way, and the WAL can be emptied.
func TestCheckSlowlyHoldsNothingWhileItPauses(t *testing.T) {
	s := newStore(t, Config{})
	value := strings.Repeat("x", sliceBytes/2)
	for i := range 8 {
		put(s, fmt.Sprint("key", i%5), value)
	}
	flush(t, s)
	pauses := 0
	err := s.CheckSlowly(t.Context(), func(context.Context, int) error {
		pauses++
		put(s, "new", value+value)
		compact(t, s, put(s, "key0", "new"))
		waitCompacted(t, s)
		return s.SetChecksums(t.Context(), pauses%2 == 0) // fails while a read keeps the WAL
	})
	if err != nil || pauses < 3 || pauses > 5 {
		t.Errorf("got %v after %d pauses, want no damage after 3 to 5", err, pauses)
	}
}

func TestCheckSlowlyReportsEachDamagedValue(t *testing.T) {
	var keys []string
	cfg := cardConfig(filepath.Join(sim.TempDir(t), "limpet.db"))
	cfg.Observe.Damage = func(d *Damage) { keys = append(keys, d.Key) }
	s := newStore(t, cfg)
	put(s, "first", "to be changed")
	put(s, "good", strings.Repeat("x", sliceBytes))
	put(s, "last", "to be changed")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(cfg.Path)
	if err != nil {
		t.Fatal(err)
	}
	writeCard(t, cfg.Path, bytes.ReplaceAll(data, []byte("to be changed"), []byte("to be chanced")))
	err = newStore(t, cfg).CheckSlowly(t.Context(), func(context.Context, int) error { return nil })
	if !errors.Is(err, ErrUnreadable) || !slices.Equal(keys, []string{"first", "last"}) {
		t.Errorf("got %v, and reports of the keys %q", err, keys)
	}
}
