package raftlog

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"limpet/internal/invariants"
)

// appliedKept is how many applied entries recentEntries has.
const appliedKept = 32

// recentEntries has the last entries of the log, which raft reads again soon after it has written them. Of commands it
// has the data only until they are applied, and only of the newest ones. It is safe for concurrent use.
type recentEntries struct {
	maxBytes int // bound of the data, besides that of the newest entry

	mu sync.Mutex // guards entries
	// Invariant: the entries have no gaps, and all of them are in the log.
	entries []recentEntry
}

type recentEntry struct {
	raft.Log
	unapplied int // the size of a command's data until it is applied; else 0
}

// add appends entries that were written.
func (r *recentEntries) add(logs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range logs {
		added := recentEntry{Log: *e}
		if e.Type == raft.LogCommand {
			added.unapplied = len(e.Data)
		}
		r.entries = append(r.entries, added)
		invariants.Equal("recent entries have no gaps", r.entries[0].Index+uint64(len(r.entries)-1), e.Index)
	}
	bytes := 0
	for i := len(r.entries) - 2; i >= 0; i-- {
		e := &r.entries[i]
		bytes += e.unapplied
		if e.unapplied > 0 && bytes > r.maxBytes {
			e.Data = nil
		}
	}
}

// get reports whether it has set e to the entry at index. A command may lack its data.
func (r *recentEntries) get(index uint64, e *raft.Log) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.entries) == 0 || index < r.entries[0].Index || index > r.entries[len(r.entries)-1].Index {
		return false
	}
	*e = r.entries[index-r.entries[0].Index].Log
	return true
}

// dropUpTo must be called before entries up to index are removed from the log, and for all after a write has failed.
func (r *recentEntries) dropUpTo(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries = slices.DeleteFunc(r.entries, func(e recentEntry) bool { return e.Index <= index })
}

// NoteApplied releases the memory of the entries up to index.
func (l *Log) NoteApplied(index uint64) {
	r := &l.recent
	r.dropUpTo(max(index, appliedKept) - appliedKept)
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, e := range r.entries {
		if e.Index <= index && e.unapplied > 0 {
			r.entries[i].Data, r.entries[i].unapplied = nil, 0
		}
	}
}

// UnappliedBytes returns the size of the commands that were written since the start, and are not applied yet.
func (l *Log) UnappliedBytes() (bytes int) {
	l.recent.mu.Lock()
	defer l.recent.mu.Unlock()
	for _, e := range l.recent.entries {
		bytes += e.unapplied
	}
	return bytes
}
