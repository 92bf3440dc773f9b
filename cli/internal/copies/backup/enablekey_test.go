package backup

import (
	"errors"
	"os"
	"testing"

	"limpet/cli/internal/clitest"
	"limpet/cli/internal/copies"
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
	e := &backupEnabler{opts: enableOptions{Options: new(copies.Options)}, out: file, newKey: "KEY"}
	if err := errors.Join(e.handOutKey(t.Context()), file.Close()); err != nil {
		t.Fatal(err)
	}
	clitest.WantTexts(t, clitest.FileContent(t, disk.Cut()+"/key"), "KEY")
}
