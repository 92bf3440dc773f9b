package backup

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/test/testbed/clitest"
	"limpet/test/testbed/copiestest"
	"limpet/test/testbed/servertest"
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

// configureWithToken writes the settings of a node of berlin that has the token, and listens for peers at an address.
func configureWithToken(card *copiestest.Card, address string) {
	card.Configure("berlin", "token: "+clitest.OneToken, "gossip-address: "+servertest.FreeAddr(card.T))
	const file = "etc/kitchen/config.yaml"
	card.Write(file, strings.ReplaceAll(card.Read(file), card.Peer, "https://"+address))
}

func TestNewNodeMayUseTheDestinationOfItsRunningCluster(t *testing.T) {
	peer := servertest.FreeAddr(t)
	card := copiestest.NewCard(t)
	configureWithToken(card, peer)
	card.BackUp("a", "1")
	_, stop := card.Start()

	spare := copiestest.NewCard(t)
	spare.Place = card.Place
	configureWithToken(spare, strings.Replace(peer, "127.0.0.1", "127.0.0.2", 1))
	spare.Install()
	asFounder := setBackup + " --bootstrap-expect 3 --join 127.0.0.1"
	spare.MustRun(asFounder)

	stop()
	spare.WantRefusal(asFounder, "another cluster named berlin")
}

// User data starts an empty cluster if the dry run succeeds.
func TestDryRunOfANewNodeFailsIfTheDestinationCannotBeRead(t *testing.T) {
	card := newSite(t, "berlin")
	denied := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(denied.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	const refusal = "could not check whether the backup destination has another cluster named berlin"
	line := "config set --file CONFIG --dry-run --force --backup s3://sites --s3-endpoint " + denied.URL
	card.WantRefusal(line, refusal)

	t.Setenv("INSTALL_LIMPET_STARTS", "true")
	clitest.WantTexts(t, card.MustRun(line), refusal) // the script's check before a restart only warns
	t.Setenv("INSTALL_LIMPET_DRY_RUN", "true")
	card.WantRefusal(line, refusal)
}
