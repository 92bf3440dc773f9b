package raftlog

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
)

const page = 4096

// failingDisk also keeps the content that each segment would have after a power cut. It behaves
// like Linux: after a failed sync, the new pages can be read, but no later sync writes them.
type failingDisk struct {
	*walFS
	fails bool
	files map[string][]byte // content on disk
	dirty map[string]map[int]bool
}

func newFailingDisk(dir string, files map[string][]byte) *failingDisk {
	return &failingDisk{newWALFS(dir, testSegment), false, files, make(map[string]map[int]bool)}
}

func (d *failingDisk) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := d.walFS.Create(dir, name, size)
	d.files[name], d.dirty[name] = make([]byte, size), make(map[int]bool)
	return &failingFile{f, d, name}, err
}

func (d *failingDisk) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := d.walFS.OpenWriter(dir, name)
	if d.dirty[name] == nil {
		d.dirty[name] = make(map[int]bool)
	}
	return &failingFile{f, d, name}, err
}

type failingFile struct {
	types.WritableFile
	d    *failingDisk
	name string
}

func (f *failingFile) WriteAt(p []byte, offset int64) (int, error) {
	for i := int(offset) / page; i*page < int(offset)+len(p); i++ {
		f.d.dirty[f.name][i] = true
	}
	return f.WritableFile.WriteAt(p, offset)
}

func (f *failingFile) Sync() error {
	dirty := f.d.dirty[f.name]
	f.d.dirty[f.name] = make(map[int]bool)
	if f.d.fails {
		f.WritableFile.(*walFile).failed = true
		return syscall.EIO
	}
	data, err := os.ReadFile(filepath.Join(f.d.dir, f.name))
	if err != nil {
		return err
	}
	disk := append(f.d.files[f.name], make([]byte, max(0, len(data)-len(f.d.files[f.name])))...)
	for i := range dirty {
		if i*page < len(data) {
			copy(disk[i*page:], data[i*page:min((i+1)*page, len(data))])
		}
	}
	f.d.files[f.name] = disk
	return nil
}

// TestNothingIsLostAfterAFailedSync checks that the log opens and has all acknowledged entries,
// whichever writes fail and whenever the power is cut.
func TestNothingIsLostAfterAFailedSync(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 13))
		dir := scratch(t)
		disk := newFailingDisk(dir, make(map[string][]byte))
		var w *Log
		open := func() {
			t.Helper()
			var err error
			if w, err = examine(t, disk.dir).open(0, disk.walFS, disk); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		open()
		sizes := map[uint64]int{} // of the entries that were acknowledged
		for range 15 {
			last, err := w.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			for index, size := range sizes {
				if e := new(raft.Log); w.GetLog(index, e) != nil || len(e.Data) != size {
					t.Fatalf("seed %d: entry %d of %d was acknowledged with %d bytes, and has %d", seed, index, last, size, len(e.Data))
				}
			}
			if last > 1 && r.IntN(3) == 0 { // a new leader has another entry there
				disk.fails = r.IntN(2) == 0
				err := w.DeleteRange(last, last)
				if disk.fails = false; err != nil {
					if w.DeleteRange(last, last) == nil {
						t.Fatalf("seed %d: a segment was sealed although its end could not be written", seed)
					}
					if err := w.Close(); err != nil { // stopped, and started again
						t.Fatal(err)
					}
					open()
					err = w.DeleteRange(last, last)
				}
				if err != nil {
					t.Fatalf("seed %d: entry %d stays: %v", seed, last, err)
				}
				delete(sizes, last)
				last--
			}
			e := &raft.Log{Index: last + 1, Term: 1, Type: raft.LogBarrier, Data: bytes.Repeat([]byte{byte(last) | 1}, 1+r.IntN(5*page/2))}
			switch disk.fails = r.IntN(2) == 0; {
			case w.StoreLog(e) == nil:
				sizes[e.Index] = len(e.Data)
			case !disk.fails:
				t.Fatalf("seed %d: entry %d was refused by a disk that works", seed, e.Index)
			}
			disk.fails = false
			if r.IntN(2) == 0 {
				continue
			}
			kill(t, w)
			if r.IntN(2) == 0 {
				disk = powerCut(t, disk)
			}
			open()
			if last, err = w.LastIndex(); err != nil {
				t.Fatal(err)
			}
			if e := new(raft.Log); last > 0 && w.GetLog(last, e) == nil {
				sizes[last] = len(e.Data) // raft relies on the entries that it finds
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// powerCut returns the disk as it is after a power cut.
func powerCut(t *testing.T, d *failingDisk) *failingDisk {
	t.Helper()
	dir := scratch(t)
	for name, data := range d.files {
		if filepath.Ext(name) == ".wal" {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	copyFile(t, filepath.Join(d.dir, "wal-meta.db"), filepath.Join(dir, "wal-meta.db"))
	return newFailingDisk(dir, d.files)
}
