package raftfsm

import (
	"fmt"
	"testing"
	"time"

	"limpet/internal/testbed/sim"
	"limpet/raftfsm/internal/entry"
	"limpet/txn"
)

// TestSchemaFollowsTheOldestMember also checks that a member which has not reported itself changes nothing.
func TestSchemaFollowsTheOldestMember(t *testing.T) {
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		m := start(t, sim.TempDir(t), nil)
		m.put("k", "v")
		report := func(id uint64, format int) txn.Command {
			return &txn.Member{ID: id, Name: fmt.Sprint("m", id), Version: "v1", Format: format}
		}
		members := []*txn.Member{{ID: 0xabc, Name: "self"}, {ID: 2, Name: "other", Format: BoardsFormat}}
		for _, step := range []struct {
			what      string
			cmd       txn.Command
			checksums bool
		}{
			{"a restore", &txn.Found{Cluster: 7, Members: members}, true},
			{"this member's report", report(0xabc, entry.NewestFormat), true},
			{"an older member's report", report(2, entry.BackupFormat), false},
			{"its upgrade", report(2, entry.NewestFormat), true},
		} {
			if _, err := m.Propose(t.Context(), step.cmd); err != nil {
				t.Fatalf("%s: %v", step.what, err)
			}
			time.Sleep(time.Minute)
			if got := m.store.HasChecksums(); got != step.checksums || m.value("k") != "v" {
				t.Errorf("after %s: checksums %t, k = %q; want %t, v", step.what, got, m.value("k"), step.checksums)
			}
		}
	})
}
