package raftfsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"limpet/internal/testbed/sim"
	"limpet/raftfsm/internal/entry"
	"limpet/txn"
)

// TestBackupWaitsForTheUpgrade checks that the settings of a backup get into the log only when all boards can read
// them, and that only their entry has the new format.
func TestBackupWaitsForTheUpgrade(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		m := start(t, sim.TempDir(t), nil)
		members := []*txn.Member{
			{ID: 0xabc, Name: "m", Format: entry.NewestFormat}, {ID: 1, Name: "old", Format: WitnessFormat},
		}
		wantFormat := func(cmd txn.Command, want byte) {
			t.Helper()
			if _, err := m.Propose(t.Context(), cmd); err != nil {
				t.Fatal(err)
			}
			var e raft.Log
			if err := m.logs.GetLog(m.Status().LastIndex, &e); err != nil || e.Data[0] != want {
				t.Fatalf("%T: got the entry %x and %v, want format %d", cmd, e.Data, err, want)
			}
		}
		wantFormat(&txn.Found{Cluster: 7, Members: members}, 1)
		settings := &txn.Backup{Place: "/mnt/nas"}
		if _, err := m.Propose(t.Context(), settings); !errors.Is(err, errCommandUnknown) {
			t.Fatalf("beside an older board: got %v, want a refusal", err)
		}
		upgraded := &txn.Member{ID: 1, Name: "old", Format: entry.NewestFormat}
		wantFormat(upgraded, BoardsFormat)
		wantFormat(settings, entry.BackupFormat)
		wantFormat(upgraded, BoardsFormat)
		if got := m.Membership().Backup; got == nil || got.Place != settings.Place {
			t.Errorf("got %+v, want %+v", got, settings)
		}
	})
}
