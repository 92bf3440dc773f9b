package fileutil

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestLocks(t *testing.T) {
	dir := t.TempDir()
	var files [2]*os.File
	for i := range files {
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }()
		files[i] = f
	}
	for i, step := range []struct {
		lock func(*os.File) error
		file int
		want error
	}{
		{TryLock, 0, nil},
		{TryLock, 1, syscall.EWOULDBLOCK},
		{TryLockShared, 1, syscall.EWOULDBLOCK},
		{LockShared, 0, nil},
		{TryLockShared, 1, nil},
		{TryLock, 1, syscall.EWOULDBLOCK},
	} {
		if err := step.lock(files[step.file]); !errors.Is(err, step.want) {
			t.Errorf("step %d: got %v, want %v", i, err, step.want)
		}
	}
}

func TestSpace(t *testing.T) {
	dir := t.TempDir()
	if s, err := SpaceOf(dir); err != nil || s.Free <= 0 || s.Free > s.Total || s.ReadOnly || s.NoInodes {
		t.Errorf("got %+v and %v for a folder that can be written", s, err)
	}
	if _, err := SpaceOf(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing folder, want %v", err, fs.ErrNotExist)
	}
	for total, want := range map[int64]int64{100 << 20: 8 << 20, 1000 << 20: 20 << 20, 1 << 40: 64 << 20} {
		if got := (Space{Total: total}).Spare(); got != want {
			t.Errorf("a disk of %d bytes keeps %d free, want %d", total, got, want)
		}
	}
}

func TestCopyReportsAndStops(t *testing.T) {
	data := bytes.Repeat([]byte("limpet"), 100<<10)
	var out bytes.Buffer
	var reports [][2]int64
	err := Copy(t.Context(), &out, bytes.NewReader(data), 7, func(done, total int64) {
		reports = append(reports, [2]int64{done, total})
	})
	want := [][2]int64{{256 << 10, 7}, {512 << 10, 7}, {600 << 10, 7}}
	if err != nil || !bytes.Equal(out.Bytes(), data) || !slices.Equal(reports, want) {
		t.Errorf("got %v, %d bytes and the reports %v, want %d and %v", err, out.Len(), reports, len(data), want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	out.Reset()
	err = Copy(ctx, &out, bytes.NewReader(data), 0, func(_, _ int64) { cancel() })
	if !errors.Is(err, context.Canceled) || out.Len() != 256<<10 {
		t.Errorf("got %v after %d bytes, want it to stop after the first write", err, out.Len())
	}
}

func TestSizesAsText(t *testing.T) {
	for size, want := range map[int64]string{
		512:      "0.5 KiB; 512 bytes; 512 B",
		10 << 10: "10.0 KiB; 10 KiB; 10 KiB",
		3 << 19:  "1.5 MiB; 1536 KiB; 1.5 MiB",
		2 << 50:  "2097152.0 GiB; 2147483648 MiB; 2048 TiB",
	} {
		n, unit := ScaleSize(float64(size))
		if got := fmt.Sprintf("%s; %s; %v %s", SizeText(size), WholeSizeText(size), n, unit); got != want {
			t.Errorf("%d bytes: got %q, want %q", size, got, want)
		}
	}
}

func TestDiskWithoutALimitIsNotFull(t *testing.T) {
	for blocks, want := range map[uint64]int64{0: 0, 3: 3 * 4096, 1 << 51: 1 << 62, 1<<64 - 1: 1 << 62} {
		if got := bytesOf(blocks, 4096); got != want {
			t.Errorf("%d blocks: got %d bytes, want %d", blocks, got, want)
		}
	}
}
