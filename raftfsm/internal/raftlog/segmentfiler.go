package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"limpet/internal/damage"
	"limpet/safefile"
)

// segmentFiler is raft-wal's, except for its readers. They check each entry by a CRC that is kept in memory; those of
// raft-wal check nothing. And they read only the entry that is requested; those of raft-wal read 64 KiB for each entry.
type segmentFiler struct {
	*segment.Filer
	dir         string
	scanned     map[uint64]*segmentScan     // by ID, what Examine has read; nil once the log is open
	skipAppends bool                        // appends write nothing; only the goroutine that appends uses it
	newest      atomic.Pointer[tailSegment] // the one to which entries are appended now
}

func newSegmentFiler(dir string, vfs types.VFS, scanned map[uint64]*segmentScan) *segmentFiler {
	return &segmentFiler{Filer: segment.NewFiler(dir, vfs), dir: dir, scanned: scanned}
}

// Open implements types.SegmentFiler.
func (f *segmentFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	s := &sealedSegment{entryReader: entryReader{path: filepath.Join(f.dir, segment.FileName(info))}, info: info}
	if scan := f.scanned[info.ID]; scan != nil {
		s.places = scan.places
	}
	_, _ = s.open() // the first read tries again, and reports the error
	return s, nil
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
	s := &tailSegment{Writer: w.(*segment.Writer), base: info.BaseIndex, filer: f}
	s.reader.path = filepath.Join(f.dir, segment.FileName(info))
	if _, err := s.reader.open(); err != nil {
		_ = w.Close() // nothing was written to it
		return nil, err
	}
	if scan := f.scanned[info.ID]; scan != nil {
		for _, at := range scan.places {
			s.sums = append(s.sums, at.sum)
		}
	}
	f.newest.Store(s)
	return s, nil
}

// sealedSegment reads a segment that is not written any more. It does not use the index in the file, but scans the
// records before the first entry is read.
type sealedSegment struct {
	entryReader
	info types.SegmentInfo

	scanMu sync.Mutex // guards places
	places []place    // nil until the segment is scanned
}

// GetLog implements types.SegmentReader.
func (s *sealedSegment) GetLog(index uint64) (*types.PooledBuffer, error) {
	if index < s.info.MinIndex || index > s.info.MaxIndex {
		return nil, types.ErrNotFound
	}
	places, err := s.scanOnce()
	if err != nil {
		return nil, err
	}
	return s.read(places[index-s.info.BaseIndex], s.info.MaxIndex)
}

func (s *sealedSegment) scanOnce() ([]place, error) {
	s.scanMu.Lock()
	defer s.scanMu.Unlock()
	if s.places != nil {
		return s.places, nil
	}
	scan, err := readSealed(s.path, s.info)
	if err != nil {
		return nil, err
	}
	if scan.damage != nil {
		return nil, &Damage{File: s.path, Err: scan.damage, Last: s.info.MaxIndex}
	}
	s.places = scan.places
	return s.places, nil
}

// tailSegment is the segment to which entries are appended.
type tailSegment struct {
	*segment.Writer
	base      uint64 // its first index
	reader    entryReader
	filer     *segmentFiler
	sealError error // why it could not be sealed; nil if it was not tried or succeeded

	sumsMu sync.Mutex // guards sums
	sums   []uint32   // CRC-32C of each entry, from before it was written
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
	s.noteSums(entries)
	return s.Writer.Append(entries)
}

func (s *tailSegment) noteSums(entries []types.LogEntry) {
	s.sumsMu.Lock()
	defer s.sumsMu.Unlock()
	stored := max(s.LastIndex()+1, s.base) - s.base
	s.sums = s.sums[:min(stored, uint64(len(s.sums)))] // without those of a write that has failed
	for _, e := range entries {
		s.sums = append(s.sums, crc32.Checksum(e.Data, castagnoli))
	}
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
	at := place{offset: offset}
	s.sumsMu.Lock()
	if i := index - s.base; i < uint64(len(s.sums)) { // else the file has changed since it was scanned
		at.sum = s.sums[i]
	}
	s.sumsMu.Unlock()
	if s.filer.newest.Load() == s {
		return s.reader.read(at, 0) // it cannot be dropped
	}
	return s.reader.read(at, s.LastIndex())
}

// Close implements types.SegmentWriter.
func (s *tailSegment) Close() error {
	err := s.reader.Close()
	return cmp.Or(s.Writer.Close(), err)
}

// entryReader reads entries from a segment file.
type entryReader struct {
	path string

	mu   sync.Mutex // guards file
	file *os.File
}

// read returns the entry at a place. last is for Damage.Last.
func (r *entryReader) read(at place, last uint64) (*types.PooledBuffer, error) {
	f, err := r.open()
	if err != nil && !errors.Is(err, os.ErrNotExist) && !damage.IsReadError(err) {
		return nil, err
	}
	var payload []byte
	if err == nil {
		payload, err = readEntry(f, at)
	}
	if err != nil {
		return nil, &Damage{File: r.path, Err: safefile.WithoutPath(err), Last: last}
	}
	return &types.PooledBuffer{Bs: payload}, nil
}

func (r *entryReader) open() (_ *os.File, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file == nil {
		r.file, err = os.Open(r.path)
	}
	return r.file, err
}

// Close implements types.SegmentReader.
func (r *entryReader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file == nil {
		return nil
	}
	return r.file.Close()
}

var errEntryChanged = errors.New("an entry has changed since it was written")

// readEntry returns the payload of the entry at a place, if that has the right CRC.
func readEntry(file io.ReaderAt, at place) ([]byte, error) {
	r := io.NewSectionReader(file, int64(at.offset), frameHeader+segment.MaxEntrySize)
	var head [frameHeader]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[4:])
	if head[0] != frameEntry || size == 0 || size > segment.MaxEntrySize {
		return nil, errEntryChanged
	}
	if int64(size) > SegmentBytes { // a damaged size must not take much memory
		if _, err := file.ReadAt(head[:1], int64(at.offset)+frameHeader+int64(size)-1); err != nil {
			return nil, errEntryChanged
		}
	}
	payload := make([]byte, size)
	if _, err := io.ReadFull(r, payload); err != nil {
		return nil, err
	}
	if crc32.Checksum(payload, castagnoli) != at.sum {
		return nil, errEntryChanged
	}
	return payload, nil
}
