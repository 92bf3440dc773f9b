package raftlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"

	"limpet/internal/damage"
	"limpet/safefile"
)

// CommitMark stores, next to the log, up to which index this member has applied it. So a member
// that was killed knows at the next start which entries were committed, even if its database does
// not have them yet. The mark is written before any client is answered, and never synced: after a
// power cut there may be an older one, or none. Then the member knows of fewer commits.
//
// Invariant: the index counts only if the entry there has the term of the mark. If two logs have
// the same term at an index, they are equal up to that index (Log Matching in the Raft paper). So a
// mark that was left by another log does no harm.
//
//	offset  bytes  big endian
//	     0      8  index
//	     8      8  term of the entry at index
//	    16      4  CRC-32 (IEEE) of the bytes before
type CommitMark struct {
	file        *os.File
	newestIndex uint64 // index of the mark; only the goroutine that applies entries uses it and buf
	buf         [commitMarkBytes]byte

	mu     sync.Mutex // guards newest
	newest Position   // see Newest
}

const (
	commitMarkName  = "committed"
	commitMarkBytes = 20
)

// OpenCommitMark opens the mark next to the log in dir.
func OpenCommitMark(dir string) (*CommitMark, error) {
	f, err := os.OpenFile(filepath.Join(dir, commitMarkName), os.O_RDWR|os.O_CREATE, 0o600)
	return &CommitMark{file: f}, err
}

// Note writes the mark. Errors are ignored, since the log and the database have everything that
// must not be lost.
func (m *CommitMark) Note(index, term uint64) {
	if index <= m.newestIndex { // the entry is applied again
		return
	}
	m.setNewest(Position{index, term})
	binary.BigEndian.PutUint64(m.buf[0:], index)
	binary.BigEndian.PutUint64(m.buf[8:], term)
	binary.BigEndian.PutUint32(m.buf[16:], crc32.ChecksumIEEE(m.buf[:16]))
	_, _ = m.file.WriteAt(m.buf[:], 0)
}

func (m *CommitMark) setNewest(p Position) {
	m.newestIndex = p.Index
	m.mu.Lock()
	defer m.mu.Unlock()
	m.newest = p
}

// Newest returns what Note has last written or CommittedIndex has found; else zero. It may be called concurrently.
func (m *CommitMark) Newest() Position {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest
}

// CommittedIndex returns the highest index of the log that is known to be committed; 0 if none is.
func (m *CommitMark) CommittedIndex(logs *Log) uint64 {
	var b [commitMarkBytes]byte
	_, _ = m.file.ReadAt(b[:], 0) // the checksum decides
	mark, ok := decodeCommitMark(b[:])
	if !ok {
		return 0
	}
	last, err := logs.LastIndex()
	if err != nil {
		return 0
	}
	// A leader's entry may be committed before it is on the leader's own disk. Then the entries
	// before it, of the same term, are committed, too.
	index := min(last, mark.Index)
	if term, err := logs.TermAt(index); err != nil || term != mark.Term {
		return 0
	}
	m.setNewest(Position{index, mark.Term})
	return index
}

func decodeCommitMark(b []byte) (_ Position, ok bool) {
	if len(b) < commitMarkBytes || crc32.ChecksumIEEE(b[:16]) != binary.BigEndian.Uint32(b[16:]) {
		return Position{}, false
	}
	return Position{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:])}, true
}

// ReadCommitMark returns the mark in dir; zero if there is none. A power cut may leave the file empty, or with zeros.
// Any other content without the right checksum is damage.
func ReadCommitMark(dir string) (Position, *Damage) {
	path := filepath.Join(dir, commitMarkName)
	data, err := os.ReadFile(path)
	if damage.IsReadError(err) {
		return Position{}, &Damage{File: path, Err: safefile.WithoutPath(err)}
	}
	mark, ok := decodeCommitMark(data)
	if !ok && !isZero(data) {
		return Position{}, &Damage{File: path, Err: errors.New("its checksum is wrong")}
	}
	return mark, nil
}

// RemoveCommitMark removes the mark in dir, if there is one.
func RemoveCommitMark(dir string) error {
	if err := os.Remove(filepath.Join(dir, commitMarkName)); !errors.Is(err, os.ErrNotExist) {
		return errors.Join(err, safefile.SyncDir(dir))
	}
	return nil
}

// Close may be called twice.
func (m *CommitMark) Close() error {
	if err := m.file.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}
