package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// segmentFiler is raft-wal's, except that its readers read only the entry that is requested. Those
// of raft-wal read 64 KiB for each entry. With small entries, reading the log once would read a
// hundred times its size.
type segmentFiler struct {
	*segment.Filer
	dir         string
	vfs         types.VFS
	skipAppends bool // appends write nothing; only the goroutine that appends uses it
}

func newSegmentFiler(dir string, vfs types.VFS) *segmentFiler {
	return &segmentFiler{Filer: segment.NewFiler(dir, vfs), dir: dir, vfs: vfs}
}

// Open implements types.SegmentFiler.
func (f *segmentFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	r, err := f.Filer.Open(info) // this checks the header
	if err != nil {
		return nil, err
	}
	if err := r.Close(); err != nil {
		return nil, err
	}
	file, err := f.vfs.OpenReader(f.dir, segment.FileName(info))
	if err != nil {
		return nil, err
	}
	return &sealedSegment{entryReader{file}, info}, nil
}

// Create implements types.SegmentFiler.
func (f *segmentFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.Create(info)
	return f.wrapTail(info, w, err)
}

// RecoverTail implements types.SegmentFiler.
func (f *segmentFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.RecoverTail(info)
	return f.wrapTail(info, w, err)
}

// wrapTail returns w with the readers of this package.
func (f *segmentFiler) wrapTail(info types.SegmentInfo, w types.SegmentWriter, err error) (types.SegmentWriter, error) {
	if err != nil {
		return nil, err
	}
	file, err := f.vfs.OpenReader(f.dir, segment.FileName(info))
	if err != nil {
		_ = w.Close() // nothing was written to it
		return nil, err
	}
	return &tailSegment{Writer: w.(*segment.Writer), reader: entryReader{file}, filer: f}, nil
}

// sealedSegment reads a segment that is not written any more. Its index has the offset of each
// entry, in four bytes.
type sealedSegment struct {
	entryReader
	info types.SegmentInfo
}

// GetLog implements types.SegmentReader.
func (s *sealedSegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	if index < s.info.MinIndex || index > s.info.MaxIndex {
		return nil, types.ErrNotFound
	}
	var b [4]byte
	if err := s.readFull(b[:], int64(s.info.IndexStart+4*(index-s.info.BaseIndex))); err != nil {
		return nil, err
	}
	return s.readEntry(int64(binary.LittleEndian.Uint32(b[:])))
}

// tailSegment is the segment to which entries are appended.
type tailSegment struct {
	*segment.Writer
	reader    entryReader
	filer     *segmentFiler
	sealError error // why it could not be sealed; nil if it was not tried or succeeded
}

// errNotSealed means that nothing can be written to the log until it is opened again.
var errNotSealed = errors.New("the end of the raft log could not be written")

// Append implements types.SegmentWriter.
func (s *tailSegment) Append(entries []types.LogEntry) error {
	if s.sealError != nil {
		return s.sealError
	}
	if s.filer.skipAppends {
		return nil
	}
	return s.Writer.Append(entries)
}

// ForceSeal implements types.SegmentWriter. raft-wal 0.4 regards a segment as sealed once it has
// tried to seal it, even if the disk has failed. So after an error, this method and Append return
// that error.
func (s *tailSegment) ForceSeal() (uint64, error) {
	if s.sealError != nil {
		return 0, s.sealError
	}
	index, err := s.Writer.ForceSeal()
	if err != nil {
		s.sealError = fmt.Errorf("%w: %w", errNotSealed, err)
	}
	return index, s.sealError
}

// GetLog implements types.SegmentReader.
func (s *tailSegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	offset, err := s.OffsetForFrame(index)
	if err != nil {
		return nil, err
	}
	return s.reader.readEntry(int64(offset))
}

// Close implements types.SegmentWriter.
func (s *tailSegment) Close() error {
	err := s.reader.Close()
	return cmp.Or(s.Writer.Close(), err)
}

// entryReader reads entries from a segment file by their offsets.
type entryReader struct{ types.ReadableFile }

// readEntry returns the entry at offset.
func (r entryReader) readEntry(offset int64) (*types.PooledBuffer, error) {
	var head [frameHeader]byte
	if err := r.readFull(head[:], offset); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[4:])
	if head[0] != frameEntry || size > segment.MaxEntrySize {
		return nil, fmt.Errorf("%w: no entry at offset %d", types.ErrCorrupt, offset)
	}
	data := make([]byte, size)
	return &types.PooledBuffer{Bs: data}, r.readFull(data, offset+frameHeader)
}

// readFull fills p. It accepts io.EOF if p is full, since the file may end there.
func (r entryReader) readFull(p []byte, offset int64) error {
	n, err := r.ReadAt(p, offset)
	if n == len(p) {
		return nil
	}
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
