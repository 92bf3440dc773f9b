package backup

import (
	"path/filepath"
	"testing"

	"limpet/server/settings"
	"limpet/test/testbed/clitest"
	"limpet/test/testbed/copiestest"
)

func TestEnableByHandMakesTheDirectory(t *testing.T) {
	cleanEnv(t)
	dir, place := newDataDir(t), filepath.Join(filepath.Dir(writeFile(t, "other", "")), "nas")
	at, _ := runMember(t, dir, copiestest.ShipTo(place), withGivenBackup(place))
	for range 2 {
		mustRun(t, "backup", "enable", place, "--data-dir", dir)
	}

	t.Setenv("LIMPET_BACKUP", t.TempDir()) // the argument wins
	clitest.WantTexts(t, mustRun(t, "backup", "list", place), "GENERATION")
	clitest.WantTexts(t, mustRun(t, "backup", "verify", place), "a restore of revision")
	clitest.WantTexts(t, mustRun(t, "backup", "status", place, "--endpoints", at), "restores")
	wantRefusal(t, "has no continuous backup", "backup", "status", t.TempDir(), "--endpoints", at)
	wantRefusal(t, "both given", "backup", "list", place, "--from", place)
	wantRefusal(t, "PLACE is empty", "backup", "verify", "")
}

func TestEnableByHandRefusesAMissingDisk(t *testing.T) {
	cleanEnv(t)
	dir, place := newDataDir(t), filepath.Join(t.TempDir(), "nas")
	runMember(t, dir, copiestest.ShipTo(place), withGivenBackup(place))
	wantRefusal(t, "no disk is mounted", "backup", "enable", place, "--data-dir", dir)
}

// withGivenBackup makes a member report that it was started with --backup.
func withGivenBackup(place string) func(*settings.Config) {
	return func(c *settings.Config) { c.Given.Flags = map[string]string{"backup": place} }
}
