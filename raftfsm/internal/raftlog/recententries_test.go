package raftlog

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"limpet/internal/sim"
)

// TestRecentEntriesFollowTheLog checks that the entries in memory are those on disk, while entries
// are appended and the end of the log is replaced.
func TestRecentEntriesFollowTheLog(t *testing.T) {
	logs, err := Open(sim.TempDir(t), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = logs.Close() }()
	r := rand.New(rand.NewPCG(16, 1))
	last, hits := uint64(0), 0
	for step := range uint64(120) {
		if step%50 == 49 {
			err, last = logs.DeleteRange(last-2, last), last-3
		} else {
			last++
			err = logs.StoreLog(&raft.Log{Index: last, Term: step, Type: raft.LogNoop, Data: make([]byte, r.IntN(1<<r.IntN(20)))})
		}
		if err != nil || logs.recent.bytes > maxRecentBytes || len(logs.recent.entries) > maxRecentEntries {
			t.Fatalf("step %d: %v, with %d entries and %d bytes in memory", step, err, len(logs.recent.entries), logs.recent.bytes)
		}
		for index := range last + 5 {
			var got, want raft.Log
			if !logs.recent.get(index, &got) {
				continue
			}
			hits++
			if err := logs.GetLog(index, &want); err != nil || got.Index != index || got.Term != want.Term || !bytes.Equal(got.Data, want.Data) {
				t.Fatalf("step %d, index %d: got index %d of term %d, the disk has term %d, %v", step, index, got.Index, got.Term, want.Term, err)
			}
		}
	}
	if hits == 0 {
		t.Error("no entry was in memory")
	}
}
