package raftlog

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"

	"limpet/safefile"
)

// stableFile is raft-wal's file with the term, the vote and the list of segments. If a sync has
// failed, the kernel still returns the new content, although that may never reach the disk. So
// after an error the file is written again before it is used.
type stableFile struct {
	metadb.BoltMetaDB
	path string

	mu            sync.Mutex // held while the file is written; guards maybeUnsynced
	maybeUnsynced bool       // the content that can be read may not be on disk
}

// Load implements types.MetaStore. An earlier process may have left content that is not on disk.
func (f *stableFile) Load(dir string) (types.PersistentState, error) {
	f.path, f.maybeUnsynced = filepath.Join(dir, metadb.FileName), true
	safefile.DropPageCache(f.path)
	return f.BoltMetaDB.Load(dir)
}

// syncContent returns nil when the content of the file is on disk.
func (f *stableFile) syncContent() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncContentLocked()
}

func (f *stableFile) syncContentLocked() error {
	if !f.maybeUnsynced {
		return nil
	}
	err := rewriteBolt(f.path)
	f.maybeUnsynced = err != nil
	return err
}

// rewriteBolt writes the content of a bbolt file again and syncs it. The first two pages decide
// which of the other pages are valid, so they are written last. No free space is needed: pages at
// the end that were never written stay as they are.
func rewriteBolt(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // everything was synced before
	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	data = bytes.TrimRight(data, "\x00")
	heads := min(2*pageSize(data), len(data))
	if _, err := f.WriteAt(data[heads:], int64(heads)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if _, err := f.WriteAt(data[:heads], 0); err != nil {
		return err
	}
	return f.Sync()
}

// pageSize returns the size of the pages in a bbolt file. That is the page size of the kernel under
// which the file was made, which may be another one if the card was moved to another board. See
// struct meta in bbolt.
func pageSize(data []byte) int {
	const offset, largest = 24, 64 << 10
	if len(data) < offset+4 {
		return os.Getpagesize()
	}
	return int(min(binary.NativeEndian.Uint32(data[offset:]), largest))
}

// writeLocked calls put after the current content is on disk.
func (f *stableFile) writeLocked(put func() error) error {
	if err := f.syncContentLocked(); err != nil {
		return err
	}
	err := put()
	f.maybeUnsynced = err != nil
	return err
}

// CommitState implements types.MetaStore.
func (f *stableFile) CommitState(state types.PersistentState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.writeLocked(func() error { return f.BoltMetaDB.CommitState(state) })
}

// SetStable implements types.MetaStore. It does not write a value that is on disk already.
func (f *stableFile) SetStable(key, value []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old, err := f.GetStable(key); err == nil && old != nil && bytes.Equal(old, value) && !f.maybeUnsynced {
		return nil
	}
	return f.writeLocked(func() error { return f.BoltMetaDB.SetStable(key, value) })
}
