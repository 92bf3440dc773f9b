package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"limpet/internal/point"
)

// TestMoveWithCrashes ends a move before each of its file operations. The folder that the settings name must have all
// data, no member may start from a part of it, and another move must finish the job.
func TestMoveWithCrashes(t *testing.T) {
	files := []string{DatabaseFile, identityFile, "raft/1.log", "snapshots/a"}
	countFiles := func(dir string) (n int) {
		for _, name := range files {
			if got, _ := os.ReadFile(filepath.Join(dir, name)); string(got) == name {
				n++
			}
		}
		return n
	}
	hook := point.Hook
	defer func() { point.Hook = hook }()
	for crashAt, hasCrashed := 1, true; hasCrashed; crashAt++ {
		from, to := t.TempDir(), t.TempDir()
		for _, name := range append(files, "photos/dear.jpg") {
			path := filepath.Join(from, name)
			err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(name), 0o600))
			if err != nil {
				t.Fatal(err)
			}
		}
		named, operations := from, 0
		point.Hook = func(string, string, bool) error {
			operations++
			if operations == crashAt {
				panic("crash")
			}
			return nil
		}
		move := func() (hasCrashed bool) {
			defer func() { hasCrashed = recover() == "crash" }()
			removeOld, err := Move(t.Context(), from, to, nil, func() error { named = to; return nil })
			if err != nil || removeOld() != nil {
				t.Fatalf("crash %d: the move has failed: %v", crashAt, err)
			}
			return false
		}
		hasCrashed = move()
		if err := Inspect(named); err != nil || countFiles(named) != len(files) {
			t.Fatalf("crash %d: the named folder has %d files: %v", crashAt, countFiles(named), err)
		}
		for _, dir := range []string{from, to} {
			if countFiles(dir)%len(files) != 0 && Inspect(dir) == nil {
				t.Errorf("crash %d: a member could start from a part of its files", crashAt)
			}
		}
		if named == from && CanMoveTo(to) {
			move()
		}
		if countFiles(to) != len(files) || !isPresent(from+"/photos/dear.jpg") || isPresent(to+"/photos") {
			t.Errorf("crash %d: got %d files in the end, or a photo has moved", crashAt, countFiles(to))
		}
		if !hasCrashed && (countFiles(from) > 0 || Inspect(from) == nil) {
			t.Error("the old folder still has files, or a member could begin anew in it")
		}
	}
}
