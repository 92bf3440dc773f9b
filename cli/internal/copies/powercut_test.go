package copies

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/urfave/cli/v2"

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

func TestPowerCutKeepsRedirectedRecoveryKey(t *testing.T) {
	root := sim.TempDir(t)
	file, err := os.Create(root + "/key")
	if err != nil {
		t.Fatal(err)
	}
	defer func(stdout *os.File) { os.Stdout = stdout }(os.Stdout)
	os.Stdout = file
	disk := pointtest.Watch(t, root)
	e := &backupEnabler{c: cli.NewContext(nil, new(flag.FlagSet), nil), out: file, newKey: "KEY"}
	if err := errors.Join(e.handOutKey(), file.Close()); err != nil {
		t.Fatal(err)
	}
	clitest.WantTexts(t, clitest.FileContent(t, disk.Cut()+"/key"), "KEY")
}
