package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"limpet/safefile"
)

// metaStore gives raft-wal the metadata that Examine has read, and stores its changes. Before raft-wal opens the log,
// it repairs the end. If a crash has interrupted the sealing of a segment, raft-wal 0.4 regards the segment as sealed,
// and every append would fail with "segment is sealed".
//
// It also makes sure that what is read is on disk (rewriteEnd).
type metaStore struct {
	vfs  types.VFS
	end  tailEnd
	last uint64 // the last index when the log was opened
	// Set by Load if the end of the log may be only in the page cache: the error of the disk.
	unsynced error

	mu    sync.Mutex // held while the files are written; guards files
	files *metaFiles
}

// tailEnd is the last complete record of the log, followed by zeros that replace an interrupted write.
type tailEnd struct {
	name   string // of the segment; empty if that does not exist yet
	offset int64
	data   []byte
}

// errUnsynced means that a power cut could still remove what was read from the log.
var errUnsynced = errors.New("the end of the raft log could not be written to the disk again")

// Load implements types.MetaStore.
func (m *metaStore) Load(dir string) (types.PersistentState, error) {
	state := m.read().state
	if len(state.Segments) == 0 {
		return state, nil
	}
	err := m.rewriteEnd(dir)
	if errors.Is(err, errUnsynced) {
		m.unsynced, err = err, nil
	}
	return state, err
}

// rewriteEnd writes the newest record of the log and the log's metadata again, and syncs them. After a failed sync,
// Linux keeps the pages and regards them as written. So after a restart, a process can read a record that is not on
// disk, and no later sync writes it. The records that follow would come after a gap.
//
// Older records are on disk: each one is synced before the next is written, and if that sync fails,
// the next record overwrites it.
func (m *metaStore) rewriteEnd(dir string) error {
	if m.end.name != "" {
		if err := m.rewriteTail(dir); err != nil {
			return err
		}
	}
	err := safefile.SyncDir(dir)
	if err == nil {
		err = m.write(func(c *metadata) { c.notes.Synced, c.notes.Closed = m.last, false })
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnsynced, err)
	}
	m.end = tailEnd{}
	return nil
}

func (m *metaStore) rewriteTail(dir string) error {
	f, err := m.vfs.OpenWriter(dir, m.end.name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(m.end.data, m.end.offset)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("%w: %s: %w", errUnsynced, m.end.name, err)
	}
	return nil
}

// read returns the current content, without waiting for a write. The caller must not change it.
func (m *metaStore) read() metadata {
	m.files.contentMu.Lock()
	defer m.files.contentMu.Unlock()
	return m.files.content
}

func (m *metaStore) write(change func(*metadata)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.files.write(change)
}

// CommitState implements types.MetaStore.
func (m *metaStore) CommitState(state types.PersistentState) error {
	return m.write(func(c *metadata) { c.setState(state) })
}

func (m *metadata) setState(state types.PersistentState) {
	if state.NextSegmentID != m.state.NextSegmentID { // the end of the log may have been removed
		m.notes.Synced, m.notes.Closed = 0, false
	}
	m.state = state
}

func (m *metaStore) writeVote(term uint64, candidate []byte) error {
	return m.write(func(c *metadata) {
		c.stable[keyVoteTerm] = binary.LittleEndian.AppendUint64(nil, term) // as raft-wal encodes numbers
		c.stable[keyVote] = bytes.Clone(candidate)
	})
}

// GetStable implements types.MetaStore. It never returns a value whose write has failed: when a candidate repeats its
// request, raft grants the vote that it finds.
func (m *metaStore) GetStable(key []byte) ([]byte, error) {
	return bytes.Clone(m.read().stable[string(key)]), nil
}

// SetStable implements types.MetaStore. It does not write a value that is on disk already.
func (m *metaStore) SetStable(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, isSet := m.files.content.stable[string(key)]
	if isSet && bytes.Equal(old, value) {
		return nil
	}
	return m.files.write(func(c *metadata) { c.stable[string(key)] = bytes.Clone(value) })
}

// Close implements types.MetaStore.
func (m *metaStore) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.files.close()
}
