package raftfsm

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// errNoRoom means that as many entries are applied ahead of the log as memory may hold.
var errNoRoom = errors.New("raftfsm: too many changes wait for the disk")

// sharedFSM gives an fsm its entries from two sides: from raft, which has them in this member's log, and from the
// fetcher, which gets committed entries from other members while that log hangs. Each entry is applied once, by the
// side that has it first (I6).
//
// Invariant: the database and the commit mark get only entries that raft has delivered.
type sharedFSM struct {
	fsm      *fsm
	maxAhead int                      // bound of aheadBytes
	newest   atomic.Pointer[raft.Log] // the last entry that was applied; nil or an older one if it is unknown

	// turn is full while a side uses the fsm; it guards aheadBytes. It is not a mutex, since a simulated clock stands
	// still while a goroutine waits for one.
	turn       chan struct{}
	aheadBytes int // size of the entries that were fetched since the log last had all applied ones
}

// ApplyBatch implements raft.BatchingFSM.
func (s *sharedFSM) ApplyBatch(logs []*raft.Log) []any {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	last := logs[len(logs)-1]
	if s.aheadBytes > 0 && last.Index >= s.fsm.store.Applied() {
		s.rejoinLog(logs)
	}
	results := s.fsm.ApplyBatch(logs)
	s.noteApplied(last)
	return results
}

// rejoinLog lets the store flush again. logs is the batch of raft that has the last fetched entry.
func (s *sharedFSM) rejoinLog(logs []*raft.Log) {
	fetched := s.newest.Load()
	for _, l := range logs {
		if fetched != nil && l.Index == fetched.Index && !bytes.Equal(hashOfEntry(l), hashOfEntry(fetched)) {
			s.fsm.halt(errReplaced) // the next start has no trace of the fetched entries
			return
		}
	}
	s.aheadBytes = 0
	s.fsm.store.Writer().SetUnlogged(false)
}

func (s *sharedFSM) noteApplied(last *raft.Log) {
	if last.Index == s.fsm.store.Applied() {
		s.newest.Store(last)
	}
}

// applyFetched applies committed entries that this member's log may not have. The first one must not be after the
// next entry to apply.
func (s *sharedFSM) applyFetched(logs []*raft.Log) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	store, last := s.fsm.store, logs[len(logs)-1]
	if last.Index <= store.Applied() {
		return nil
	}
	if s.aheadBytes >= s.maxAhead || !store.HasRoom() {
		return errNoRoom
	}
	for _, l := range logs {
		s.aheadBytes += fetchedSize(l)
	}
	store.Writer().SetUnlogged(true)
	s.fsm.apply(logs)
	s.noteApplied(last)
	return s.fsm.haltErr
}

// Apply implements raft.FSM. raft calls ApplyBatch instead.
func (s *sharedFSM) Apply(l *raft.Log) any { return s.ApplyBatch([]*raft.Log{l})[0] }

// Snapshot implements raft.FSM.
func (s *sharedFSM) Snapshot() (raft.FSMSnapshot, error) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	return s.fsm.Snapshot()
}

// Restore implements raft.FSM. An image that lacks fetched entries is refused, and the leader sends a newer one.
func (s *sharedFSM) Restore(source io.ReadCloser) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if err := s.fsm.Restore(source); err != nil {
		return err
	}
	s.newest.Store(nil)
	s.rejoinLog(nil)
	return nil
}
