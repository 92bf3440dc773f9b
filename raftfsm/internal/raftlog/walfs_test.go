package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"limpet/internal/sim"
)

const testSegment = 64 << 10

func newTestWALFS(t *testing.T) *walFS {
	t.Helper()
	w := newWALFS(sim.TempDir(t), testSegment)
	t.Cleanup(w.close)
	return w
}

// create creates a segment and closes it.
func (w *walFS) create(t *testing.T, name string) {
	t.Helper()
	f, err := w.Create(w.dir, name, w.size)
	if err != nil {
		t.Fatalf("Create(%s): %v", name, err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// awaitSpare waits until the spare segment is complete.
func (w *walFS) awaitSpare() {
	w.mu.Lock()
	under := w.spareDone
	w.mu.Unlock()
	if under != nil {
		<-under
	}
}

func wantZeros(t *testing.T, file string, size int) {
	t.Helper()
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, make([]byte, size)) {
		t.Errorf("%s: got %d bytes, %d of them 0; want %d zeros", filepath.Base(file), len(got), bytes.Count(got, []byte{0}), size)
	}
}

func fill(t *testing.T, file string, size int) {
	t.Helper()
	if err := os.WriteFile(file, bytes.Repeat([]byte("x"), size), 0o600); err != nil {
		t.Fatal(err)
	}
}

func stat(t *testing.T, file string) os.FileInfo {
	t.Helper()
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// TestNoSync checks that segments are not synced: with noSync, Sync succeeds even for a closed
// file.
func TestNoSync(t *testing.T) {
	for _, lazy := range []bool{false, true} {
		w := newTestWALFS(t)
		w.noSync = lazy
		w.create(t, "1.wal")
		f, err := w.OpenWriter(w.dir, "1.wal")
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		if err := f.Sync(); (err == nil) != lazy {
			t.Errorf("lazy %v: sync of a closed segment: got %v", lazy, err)
		}
	}
}

// TestCreateTakesTheSpare checks that each segment after the first is the spare that was prepared.
func TestCreateTakesTheSpare(t *testing.T) {
	w := newTestWALFS(t)
	w.create(t, "1.wal")
	wantZeros(t, filepath.Join(w.dir, "1.wal"), testSegment)
	for _, name := range []string{"2.wal", "3.wal"} {
		w.awaitSpare()
		spare := stat(t, filepath.Join(w.dir, spareName))
		w.create(t, name)
		if made := stat(t, filepath.Join(w.dir, name)); !os.SameFile(spare, made) {
			t.Errorf("%s is not the spare that was prepared", name)
		}
		wantZeros(t, filepath.Join(w.dir, name), testSegment)
	}
}

// TestCreateIgnoresALeftSpare checks that the spare of an earlier process is not used. It may be
// incomplete or have other content.
func TestCreateIgnoresALeftSpare(t *testing.T) {
	for name, size := range map[string]int{"empty": 0, "half": testSegment / 2, "whole": testSegment, "too long": 2 * testSegment} {
		t.Run(name, func(t *testing.T) {
			w := newTestWALFS(t)
			fill(t, filepath.Join(w.dir, spareName), size)
			w.create(t, "1.wal")
			wantZeros(t, filepath.Join(w.dir, "1.wal"), testSegment)
		})
	}
}

// TestCreateIgnoresABrokenSpare checks that a spare is written again if it could not be completed,
// for example on a full disk.
func TestCreateIgnoresABrokenSpare(t *testing.T) {
	for name, breaks := range map[string]func(spare string) error{
		"short":   func(spare string) error { return os.Truncate(spare, testSegment-1) },
		"missing": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestWALFS(t)
			w.create(t, "1.wal")
			w.awaitSpare()
			if err := breaks(filepath.Join(w.dir, spareName)); err != nil {
				t.Fatal(err)
			}
			w.create(t, "2.wal")
			wantZeros(t, filepath.Join(w.dir, "2.wal"), testSegment)
		})
	}
}

func TestCreateRefusesANameInUse(t *testing.T) {
	w := newTestWALFS(t)
	file := filepath.Join(w.dir, "1.wal")
	fill(t, file, 10)
	if _, err := w.Create(w.dir, "1.wal", testSegment); !errors.Is(err, os.ErrExist) {
		t.Errorf("Create over a file: got %v, want os.ErrExist", err)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != "xxxxxxxxxx" {
		t.Errorf("the file that was there: got %q, %v, want it untouched", got, err)
	}
}

func TestCreateInAMissingFolder(t *testing.T) {
	w := newWALFS(filepath.Join(sim.TempDir(t), "gone"), testSegment)
	defer w.close()
	if _, err := w.Create(w.dir, "1.wal", testSegment); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Create: got %v, want os.ErrNotExist", err)
	}
}

// TestCreateOfAnotherSize checks that a file of another size does not use the spare, even while one
// is being prepared.
func TestCreateOfAnotherSize(t *testing.T) {
	w := newWALFS(sim.TempDir(t), 4<<20)
	defer w.close()
	w.create(t, "1.wal")
	for _, c := range []struct {
		name string
		size int
	}{{"2.wal", 4 << 10}, {"3.wal", 8 << 10}, {"4.wal", 16 << 10}} {
		f, err := w.Create(w.dir, c.name, uint64(c.size))
		if err != nil {
			t.Fatalf("Create(%s): %v", c.name, err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	w.awaitSpare()
	wantZeros(t, filepath.Join(w.dir, "2.wal"), 4<<10)
	wantZeros(t, filepath.Join(w.dir, "3.wal"), 8<<10)
	wantZeros(t, filepath.Join(w.dir, "4.wal"), 16<<10)
}

// TestZerosOnly checks that writeZeros leaves nothing of the old content.
func TestZerosOnly(t *testing.T) {
	for _, size := range []int{0, 1, zeroWriteBytes - 1, zeroWriteBytes, zeroSyncBytes, zeroSyncBytes + zeroWriteBytes + 1} {
		file := filepath.Join(sim.TempDir(t), "spare")
		for range 2 { // first, the file does not exist; then it has other content
			if err := writeZeros(file, uint64(size)); err != nil {
				t.Fatalf("%d bytes: %v", size, err)
			}
			wantZeros(t, file, size)
			fill(t, file, size+100)
		}
		if mode := stat(t, file).Mode().Perm(); mode != 0o600 {
			t.Errorf("mode %o, want 600", mode)
		}
	}
}

func TestSegmentsAreWrittenAndReadBack(t *testing.T) {
	w := newTestWALFS(t)
	f, err := w.Create(w.dir, "1.wal", testSegment)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("entry"), testSegment-5); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
	again, err := w.OpenWriter(w.dir, "1.wal")
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 7)
	if _, err := again.ReadAt(got, testSegment-7); err != nil || string(got) != "\x00\x00entry" {
		t.Errorf("read back: got %q, %v, want two zeros and the entry", got, err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
	if size := stat(t, filepath.Join(w.dir, "1.wal")).Size(); size != testSegment {
		t.Errorf("size after writing: got %d, want %d", size, testSegment)
	}
	if _, err := w.OpenWriter(w.dir, "2.wal"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("OpenWriter of no file: got %v, want os.ErrNotExist", err)
	}
}

func TestCloseRemovesTheSpare(t *testing.T) {
	w := newTestWALFS(t)
	w.create(t, "1.wal")
	w.close()
	w.close() // a second close has no effect
	if _, err := os.Lstat(filepath.Join(w.dir, spareName)); !os.IsNotExist(err) {
		t.Errorf("the spare after close: got %v, want none", err)
	}
	wantZeros(t, filepath.Join(w.dir, "1.wal"), testSegment)
}
