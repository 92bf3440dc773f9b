package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"limpet/safefile"
)

// spareName is the next segment while it is prepared: filled with zeros and synced. It is not part
// of the log until it is renamed; raft-wal ignores this name.
const spareName = "spare.tmp"

const (
	// zeroWriteBytes is how much of a spare segment one write fills. The kernel keeps the pages of
	// one write together and later handles them together. With larger writes, each sync of a few
	// bytes would need twice the CPU time.
	zeroWriteBytes = 4 << 10
	// zeroSyncBytes is how much of it is synced at a time, so that a slow card is never busy for
	// long.
	zeroSyncBytes = 256 << 10
)

// walFS is raft-wal's file system, except that segments are filled with zeros before they are used.
// Writing to such blocks changes no metadata, so fdatasync needs one flush of the device. If the
// blocks were only reserved, as by fallocate, each sync would also commit the file system's
// journal, with a second flush and several more blocks.
//
// It is also needed for durability. ext4 regards a reserved block as written once it has tried to
// write it, even if that has failed. If the block is written again and synced without an error, its
// content is still lost after a power cut (Linux 6.18; TestPowerCutsAfterFailures in e2e/chaos).
//
// The zeros are written in the background, to a spare file. This becomes the next segment when it
// is renamed.
type walFS struct {
	*fs.FS
	dir    string
	size   uint64
	noSync bool // segments are not synced; set before the first write

	observe Observer // set before the first write

	// mu guards the fields below.
	mu        sync.Mutex
	spareDone chan struct{} // closed when the spare segment is complete; nil if none is being prepared
}

func newWALFS(dir string, size uint64) *walFS {
	return &walFS{FS: fs.New(), dir: dir, size: size}
}

// Create implements types.VFS.
func (w *walFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	if _, err := os.Lstat(path); err == nil {
		return nil, fmt.Errorf("create %s: %w", path, os.ErrExist)
	}
	spare := filepath.Join(w.dir, spareName)
	if ready := w.takeSpare(spare); !ready || size != w.size {
		if err := writeZeros(spare, size); err != nil {
			return nil, err
		}
	}
	if err := os.Rename(spare, path); err != nil {
		return nil, err
	}
	if err := safefile.SyncDir(dir); err != nil {
		return nil, err
	}
	f, err := w.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	w.prepareSpare(spare)
	return f, nil
}

// takeSpare waits for the spare segment that is being prepared. It reports whether a complete one
// exists.
func (w *walFS) takeSpare(path string) bool {
	w.mu.Lock()
	spareDone := w.spareDone
	w.spareDone = nil
	w.mu.Unlock()
	if spareDone == nil {
		return false // an earlier process may have left an incomplete one
	}
	<-spareDone
	info, err := os.Stat(path)
	return err == nil && uint64(info.Size()) == w.size
}

// prepareSpare writes the next spare segment in the background.
func (w *walFS) prepareSpare(path string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	done := make(chan struct{})
	w.spareDone = done
	// Owner: walFS; ends when the spare is written. close waits for it.
	go func() {
		defer close(done)
		if err := writeZeros(path, w.size); err != nil {
			_ = os.Remove(path) // Create will try again, and return the error
		}
	}()
}

// close waits for the spare segment that is being prepared, and removes it.
func (w *walFS) close() {
	spare := filepath.Join(w.dir, spareName)
	w.takeSpare(spare)
	_ = os.Remove(spare)
}

// OpenWriter implements types.VFS.
func (w *walFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return &walFile{File: f, fs: w}, nil
}

// walFile is a segment that is open for writing.
type walFile struct {
	*os.File
	fs *walFS

	from, to int64 // the bytes of the newest write
	failed   bool  // that write or its sync has failed
}

// clearFailedWrite puts zeros back where a write has failed. If its bytes stayed, a later write that is interrupted
// would leave no blank sector, and would look like damage.
func (f *walFile) clearFailedWrite() error {
	if !f.failed {
		return nil
	}
	if _, err := f.File.WriteAt(make([]byte, f.to-f.from), f.from); err != nil {
		return err
	}
	return f.Sync()
}

// Sync makes the data durable. fdatasync is enough, since the size and the blocks of the file do
// not change after its creation.
func (f *walFile) Sync() error {
	if f.fs.noSync {
		return nil
	}
	err := Fdatasync(f.File)
	f.failed = err != nil
	if err != nil {
		safefile.DropPageCache(f.Name()) // an older limpet may have reserved its blocks only
	}
	return err
}

// Fdatasync makes the data of a file durable. Tests replace it by a function that fails.
var Fdatasync = func(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// writeZeros creates a file with size zeros and syncs it.
func writeZeros(path string, size uint64) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	zeros := make([]byte, zeroWriteBytes)
	for done := uint64(0); done < size; {
		n := min(uint64(len(zeros)), size-done)
		if _, err := f.Write(zeros[:n]); err != nil {
			return err
		}
		if done += n; done%zeroSyncBytes == 0 {
			if err := unix.Fdatasync(int(f.Fd())); err != nil {
				return err
			}
		}
	}
	return f.Sync()
}
