package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"limpet/safefile"
)

// metaStore is raft-wal's, except that it repairs the end of the log before raft-wal opens it. If a
// crash has interrupted the sealing of a segment, raft-wal 0.4 regards the segment as sealed, and
// every append would fail with "segment is sealed".
//
// It also makes sure that what is read is on disk (rewriteEnd).
type metaStore struct {
	stableFile
	vfs  types.VFS
	tail string // name of the segment to which entries are appended; empty if there is none
	// Set by Load if the end of the log may be only in the page cache: the error of the disk.
	unsynced error
}

// errUnsynced means that a power cut could still remove what was read from the log.
var errUnsynced = errors.New("the end of the raft log could not be written to the disk again")

// Load implements types.MetaStore.
func (m *metaStore) Load(dir string) (types.PersistentState, error) {
	state, err := m.stableFile.Load(dir)
	if err != nil {
		return state, err
	}
	for _, info := range state.Segments {
		if err := checkSegment(dir, info); err != nil {
			return state, errors.Join(err, m.Close()) // raft-wal does not close it, and it would stay locked
		}
	}
	// bbolt creates the file readable for all users; the other files here are not.
	if err := os.Chmod(filepath.Join(dir, metadb.FileName), 0o600); err != nil || len(state.Segments) == 0 {
		return state, err
	}
	last := &state.Segments[len(state.Segments)-1]
	if last.SealTime.IsZero() {
		m.tail = segment.FileName(*last)
	}
	switch err := m.rewriteEnd(dir); {
	case errors.Is(err, errUnsynced):
		m.unsynced = err
	case err != nil:
		return state, errors.Join(err, m.Close())
	}
	return state, nil
}

// The layout of a segment file (raft-wal, segment/format.go):
//
//   - a header of 32 bytes
//   - frames: a byte with the type, three zero bytes, four bytes with the length, little endian,
//     and the payload, padded to 8 bytes
//   - zeros up to the end of the file
//
// A commit frame has no payload. Instead of a length it has a CRC-32C of everything after the
// commit before it. That of the first commit includes the header of the file.
const (
	segmentMagic  = 0x58eb6b0d // eight bytes in the file; the last one is the version, 0
	segmentHeader = 32
	frameHeader   = 8
	frameEntry    = 1
	frameIndex    = 2
	frameCommit   = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errSegmentFormat: the file may have records that were acknowledged, in a format that this program
// cannot read. raft-wal alone would regard them as incomplete and overwrite them.
var errSegmentFormat = errors.New("the raft log is in a format that this program does not know; nothing was changed: " +
	"use the newer limpet that has written it, or, if it is damaged, restore the data directory from another copy")

// checkSegment returns an error if the format of a segment is unknown. A header of zeros is valid:
// the first record of the segment was never written.
func checkSegment(dir string, info types.SegmentInfo) error {
	path := filepath.Join(dir, segment.FileName(info))
	if info.Codec != wal.CodecBinaryV1 {
		return fmt.Errorf("%s: codec %d: %w", path, info.Codec, errSegmentFormat)
	}
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil // raft-wal returns an error if that is wrong
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var b [8]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if format := binary.LittleEndian.Uint64(b[:]); format != 0 && format != segmentMagic {
		return fmt.Errorf("%s begins with %x: %w", path, b, errSegmentFormat)
	}
	return nil
}

// tailState describes the part of the tail segment up to the last complete commit.
type tailState struct {
	lastCommit int  // offset of the first entry of the last complete commit
	end        int  // offset after that commit
	unknown    bool // there are frames of an unknown type
}

// rewriteEnd writes the newest record of the log and the log's metadata again, in place, and syncs
// them. After a failed sync, Linux keeps the pages and regards them as written. So after a restart,
// a process can read a record that is not on disk, and no later sync writes it. The records that
// follow would come after a gap.
//
// Older records are on disk: each one is synced before the next is written, and if that sync fails,
// the next record overwrites it.
func (m *metaStore) rewriteEnd(dir string) error {
	if m.tail != "" {
		if err := m.rewriteTail(dir); err != nil {
			return err
		}
	}
	if err := errors.Join(m.syncContent(), safefile.SyncDir(dir)); err != nil {
		return fmt.Errorf("%w: %w", errUnsynced, err)
	}
	return nil
}

// rewriteTail writes the last complete commit of the tail segment again, and zeros after it. These
// overwrite a record that a crash has interrupted, which was never acknowledged. If there is a
// complete commit after the damage, rewriteTail returns an error, since those records were
// acknowledged.
func (m *metaStore) rewriteTail(dir string) error {
	path := filepath.Join(dir, m.tail)
	safefile.DropPageCache(path)
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil // raft-wal will create it
	}
	if err != nil {
		return err
	}
	tail, err := scanTail(data)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	torn := bytes.TrimRight(data[tail.end:], "\x00")
	clear(torn)
	return m.write(dir, m.tail, data[tail.lastCommit:tail.end+len(torn)], int64(tail.lastCommit))
}

// write writes data to an existing file and syncs it.
func (m *metaStore) write(dir, name string, data []byte, offset int64) error {
	f, err := m.vfs.OpenWriter(dir, name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("%w: %s: %w", errUnsynced, name, err)
	}
	return nil
}

// scanTail reads the commits from the start of a segment up to the last complete one. The rest was
// interrupted by a crash, unless another complete commit follows: each one is synced before the
// next is written. That is an error.
func scanTail(data []byte) (tailState, error) {
	var good tailState
	for start := 0; ; {
		b, ok := readBatch(data, start)
		if !ok {
			if commitAfter(data, max(start, segmentHeader)) {
				return good, fmt.Errorf("the raft log is damaged after offset %d, before records that were acknowledged; restore the data directory from another copy", start)
			}
			return good, nil
		}
		if b.unknown {
			return good, errSegmentFormat
		}
		good.lastCommit, good.end = start, b.end
		start = b.end
	}
}

// readBatch reads the frames from start up to the next commit. ok reports whether the checksum of
// the commit is right. The first batch includes the header of the file. A frame of an unknown type
// may belong to a newer format; the checksum tells whether it does.
func readBatch(data []byte, start int) (b tailState, ok bool) {
	for pos := max(start, segmentHeader); pos+frameHeader <= len(data); {
		if data[pos+1]|data[pos+2]|data[pos+3] != 0 {
			return b, false
		}
		size := int(binary.LittleEndian.Uint32(data[pos+4:]))
		switch data[pos] {
		case frameEntry, frameIndex:
		case frameCommit:
			b.end = pos + frameHeader
			return b, pos > max(start, segmentHeader) && crc32.Checksum(data[start:pos], castagnoli) == uint32(size)
		case 0:
			return b, false
		default:
			b.unknown = true
		}
		if size > len(data)-pos-frameHeader {
			return b, false
		}
		pos += frameHeader + (size+7)&^7
	}
	return b, false
}

// commitAfter reports whether a complete commit begins anywhere after from, where the frames are
// damaged.
func commitAfter(data []byte, from int) bool {
	for pos := from + frameHeader; pos+2*frameHeader <= len(data); pos += frameHeader {
		if data[pos] == frameEntry || data[pos] == frameIndex {
			if _, ok := readBatch(data, pos); ok {
				return true
			}
		}
	}
	return false
}
