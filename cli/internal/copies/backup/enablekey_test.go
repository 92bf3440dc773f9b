package backup

import (
	"errors"
	"flag"
	"os"
	"testing"

	"github.com/urfave/cli/v2"

	"limpet/cli/internal/clitest"
	"limpet/internal/point/pointtest"
	"limpet/internal/testbed/sim"
)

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
