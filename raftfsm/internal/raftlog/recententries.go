package raftlog

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"limpet/internal/invariants"
)

// maxRecentEntries and maxRecentBytes bound recentEntries.
const (
	maxRecentEntries = 32
	maxRecentBytes   = 512 << 10
)

// recentEntries has the last entries of the log. raft reads each entry again soon after writing it:
// a follower once, a leader twice for each follower. raft's own LogCache has no bound in bytes. It
// is safe for concurrent use.
type recentEntries struct {
	mu sync.Mutex // guards the fields below
	// Invariant: the entries have no gaps, and all of them are in the log.
	entries []raft.Log
	bytes   int
}

// add appends entries that were written.
func (r *recentEntries) add(logs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range logs {
		r.entries = append(r.entries, *e)
		invariants.Equal("recent entries have no gaps", r.entries[0].Index+uint64(len(r.entries)-1), e.Index)
		r.bytes += len(e.Data)
	}
	n := 0
	for ; len(r.entries)-n > maxRecentEntries || r.bytes > maxRecentBytes; n++ {
		r.bytes -= len(r.entries[n].Data)
	}
	r.entries = slices.Delete(r.entries, 0, n)
}

// get reports whether it has set e to the entry at index.
func (r *recentEntries) get(index uint64, e *raft.Log) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.entries) == 0 || index < r.entries[0].Index || index > r.entries[len(r.entries)-1].Index {
		return false
	}
	*e = r.entries[index-r.entries[0].Index]
	return true
}

// clear must be called before entries are removed from the log, and after a write has failed.
func (r *recentEntries) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries, r.bytes = nil, 0
}
