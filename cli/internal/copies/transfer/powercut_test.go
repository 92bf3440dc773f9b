package transfer

import (
	"path/filepath"
	"testing"

	"limpet/cli/internal/clitest"
	"limpet/internal/point/pointtest"
	_ "limpet/internal/point/sqlitetest"
	"limpet/internal/testbed/sim"
	"limpet/server/datadir"
)

func TestPowerCutAfterCommands(t *testing.T) {
	at, _ := clitest.RunMember(t, sim.TempDir(t))
	if _, err := clitest.ConnectTo(t, at).Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	root := sim.TempDir(t)
	disk := pointtest.Watch(t, root, "lock", "*-wal")
	disk.WantSyncedBefore("rename", "keys*")
	disk.WantSyncedBefore("rename", filepath.Base(new(datadir.Dir).RestoredDatabase()))
	for _, args := range [][]string{
		{"export", "--endpoints", at, "--out", root + "/keys"},
		{"snapshot", "save", "--endpoints", at, root + "/snapshot.db"},
		{"snapshot", "restore", root + "/snapshot.db", "--data-dir", root + "/lib/data"},
	} {
		clitest.MustRun(t, args...)
		disk.WantSynced()
	}
}
