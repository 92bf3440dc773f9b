package backup

import (
	"os"
	"path/filepath"
	"testing"

	"limpet/test/testbed/clitest"
	"limpet/test/testbed/copiestest"
)

// newSite returns an installed node with a new card, and no backup. Its destination has the old backup of berlin.
func newSite(t *testing.T, name string) *copiestest.Card {
	card := copiestest.NewCard(t)
	card.Configure("berlin")
	card.BackUp("a", "1")

	card.Wipe()
	card.Configure(name)
	card.MustRun("config set --file CONFIG --unset backup --unset backup-include")
	card.Install()
	return card
}

const setBackup = "config set --file CONFIG --dry-run --force --backup PLACE"

func TestDestinationWithAnotherClusterOfTheName(t *testing.T) {
	card := newSite(t, "berlin")
	refusal := card.WantRefusal(setBackup, "another cluster named berlin")
	clitest.WantTexts(t, refusal, "sh install.sh --restore-from "+card.Place+" --cluster-name berlin")
	card.WantRefusal(setBackup+" --bootstrap-expect 3", "another cluster named berlin")

	card.Start()
	refusal = card.WantError(setBackup, "another cluster named berlin")
	clitest.WantTexts(t, refusal, "sudo limpet restore "+card.Place+" --cluster berlin", "To begin anew")
	if os.Geteuid() == 0 {
		card.WantError("backup enable PLACE --force", "another cluster named berlin")
	}
	card.WantServiceLog()

	card.MustRun(setBackup + " --cluster-name paris")
	old, _ := filepath.Glob(card.Place + "/cluster-*")
	card.Must(os.RemoveAll(old[0]))
	card.MustRun(setBackup)
}

func TestRestoredClusterMayUseItsDestination(t *testing.T) {
	card := newSite(t, "berlin")
	card.MustRun("restore PLACE --data-dir ROOT/restored")
	card.Must(os.MkdirAll(filepath.Dir(card.DataDir()), 0o700), os.Rename(card.Path("restored"), card.DataDir()))
	card.MustRun(setBackup)
}
