package server

import (
	"database/sql/driver"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/server/datadir"
)

// TestAskDatabase checks that SQL queries see the newest data of a running member, and still work after it
// has stopped. Queries of other files get an error.
func TestAskDatabase(t *testing.T) {
	m := start(t, newConfig(t))
	m.put("a", "1")
	dir := m.cfg.DataDir
	ask := func(want string) {
		t.Helper()
		var got string
		err := AskDatabase(t.Context(), dir, "SELECT value FROM revisions ORDER BY id DESC LIMIT 1", Answer{
			Columns: func([]string) error { return nil },
			Row:     func(v []driver.Value) error { got = string(v[0].([]byte)); return nil },
		})
		if err != nil || got != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	ask("1")
	m.put("a", "2")
	ask("2")
	file := filepath.Join(dir, datadir.DatabaseFile)
	if err := AskSnapshot(t.Context(), file, "SELECT 1", Answer{}); err == nil || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("the database of a running member as a snapshot: got %v, want an error that names --data-dir", err)
	}
	m.stop()
	ask("2")
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	ask("2")
	if after, err := os.ReadFile(file); err != nil || string(after) != string(before) {
		t.Errorf("a query has changed the database of a stopped member (%v)", err)
	}
	err = AskDatabase(t.Context(), t.TempDir(), "SELECT 1", Answer{})
	if err == nil || !strings.Contains(err.Error(), "not a limpet data directory") {
		t.Errorf("an empty folder: got %v, want an error", err)
	}
	again := start(t, m.cfg.Config)
	again.wantValue("a", "2")
	ask("2")
	if err := again.store.Err(); err != nil {
		t.Error(err)
	}
}
