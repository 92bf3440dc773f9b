package raftlog

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// blockBytes is the least that common file systems write.
const blockBytes = 4 << 10

// Observer receives what a write to the log costs: its whole blocks, and the zeros that it replaces.
type Observer struct{ LogWritten, ZerosUsed func(bytes, syncs int64) }

// ConfigureWrites must be called before the first write. With noSync, segments are not synced.
func (l *Log) ConfigureWrites(noSync bool, observe Observer) {
	l.vfs.noSync, l.vfs.observe = noSync, observe
}

// WriteAt implements io.WriterAt. raft-wal writes each batch of entries with one call, and then syncs.
func (f *walFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := f.clearFailedWrite(); err != nil {
		return 0, err
	}
	n, err := f.File.WriteAt(p, offset)
	f.from, f.to, f.failed = offset, offset+int64(n), err != nil
	if n > 0 {
		f.fs.observeWrite(offset, offset+int64(n))
	}
	if errors.Is(err, unix.EIO) { // the kernel must read a block before it changes a part of it
		if _, err := f.ReadAt(make([]byte, 1), f.to); errors.Is(err, unix.EIO) {
			return n, &Damage{File: f.Name(), Err: fmt.Errorf("offset %d cannot be read: %w", f.to, unix.EIO)}
		}
	}
	return n, err
}

// observeWrite reports what it costs to write and sync the bytes [from, to) of a segment.
//
// Zeros are reported when entries replace them. They were written earlier, a whole segment at a time,
// which would distort the rate of a quiet member for hours.
func (w *walFS) observeWrite(from, to int64) {
	if w.observe.ZerosUsed != nil {
		w.observe.ZerosUsed(to-from, to/zeroSyncBytes-from/zeroSyncBytes)
	}
	switch {
	case w.observe.LogWritten == nil:
	case w.noSync: // the page cache gathers the writes to a block
		w.observe.LogWritten(to-from, 0)
	default:
		w.observe.LogWritten(((to-1)/blockBytes-from/blockBytes+1)*blockBytes, 1)
	}
}
