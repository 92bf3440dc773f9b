package copies

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/cli/internal/change"
	"limpet/internal/testbed/sim"
	"limpet/server"
	"limpet/server/datadir"
	"limpet/server/servertest"
	"limpet/testtime"
)

// The starts and stops of a whole repair. k3s must not see the new data before its restart.
var repairSteps = []string{"stop kitchen", "stop k3s", "start kitchen", "start k3s"}

func newCardWithoutQuorum(t *testing.T) *card {
	c := newCard(t)
	c.configure("berlin")
	c.loseQuorum()
	return c
}

// loseQuorum installs the member, sets a to 1, and adds a second voter, which is then lost.
func (c *card) loseQuorum() {
	at, stop := c.start()
	defer stop()
	client := connectTo(c.t, at)
	_, err := client.Put(c.t.Context(), "a", "1")
	c.must(err)
	c.install()
	c.wantError("recover", "needs no recovery")
	c.wantServiceLog()

	peer := "http://" + servertest.FreeAddr(c.t)
	clients := "http://" + servertest.FreeAddr(c.t)
	_, err = client.MemberAdd(c.t.Context(), []string{peer})
	c.must(err)
	other := mustReadServerFlags(c.t, "--name=other", "--data-dir="+newDataDir(c.t), "--cluster-name=berlin",
		"--listen-client-urls="+clients, "--advertise-client-urls="+clients, "--listen-peer-urls="+peer,
		"--initial-advertise-peer-urls="+peer, "--initial-cluster-state=existing",
		"--initial-cluster=board="+c.peer+",other="+peer)
	_, stopOther := runMember(c.t, other.DataDir, func(into *server.Config) { *into = other })
	defer stopOther()
	testtime.Until(c.t, "two voters", func() bool {
		report, err := server.AdminOf(c.dataDir()).Report(c.t.Context())
		return err == nil && change.MemberVotes(report).Total == 2
	})
	c.wantError("check --salvage", "repairs itself from the other members")
	c.wantServiceLog()
}

func TestRecoverIsTheWholeJob(t *testing.T) {
	c := newCardWithoutQuorum(t)
	identity := c.read("lib/kitchen/limpet.json")
	wantTexts(t, c.mustRun("recover --dry-run"), "newest data")
	c.wantServiceLog("stop kitchen", "start kitchen")

	c.answer("no")
	c.wantError("recover", "nothing was changed")
	c.wantServiceLog("stop kitchen", "start kitchen")
	if c.read("lib/kitchen/limpet.json") != identity {
		t.Error("the member was recovered without a yes")
	}

	c.answer("yes")
	if out := c.mustRun("recover"); strings.Count(out, "Type yes") != 1 || strings.Contains(out, "start it as before") {
		t.Errorf("want one question, and no advice to start the member; got\n%s", out)
	}
	c.wantServiceLog(repairSteps...)
	c.wantValue("a", "1")
}

func TestRecoverInAScript(t *testing.T) {
	c := newCardWithoutQuorum(t)
	c.setState("kitchen", "inactive")
	wantTexts(t, c.mustRun("recover --data-dir DATA --yes-i-lost-quorum"), "start it as before")
	c.wantServiceLog()

	isRoot = func() bool { return false }
	c.wantRefusal("recover", "needs --data-dir, or sudo")
}

// TestRecoverLeavesAStaleMemberStopped has a backup that is newer than the member, which the user may prefer.
func TestRecoverLeavesAStaleMemberStopped(t *testing.T) {
	c := newCard(t)
	c.configure("berlin")
	c.backUp("a", "0")
	stale := sim.TempDir(t)
	c.must(os.CopyFS(stale, os.DirFS(c.dataDir())))
	c.backUp("a", "1", "a", "2", "a", "3")
	c.must(os.RemoveAll(c.dataDir()), os.CopyFS(c.dataDir(), os.DirFS(stale)))
	c.loseQuorum()

	wantTexts(t, c.mustRun("recover --yes-i-lost-quorum"), "restore that copy", "start it as before")
	c.wantServiceLog("stop kitchen")
}

func newDamagedCard(t *testing.T) *card {
	c := newCard(t)
	c.configure("berlin")
	c.backUp("a", "written")
	c.install()
	changeValue(t, filepath.Join(c.dataDir(), datadir.DatabaseFile))
	return c
}

func TestSalvageIsTheWholeJob(t *testing.T) {
	for _, line := range []string{"check --salvage", "check --salvage --data-dir DATA"} {
		c := newDamagedCard(t)
		out, _ := c.run("check")
		wantTexts(t, out, "run: sudo limpet check --salvage")

		c.answer("no")
		c.wantRefusal(line, "nothing was changed")
		c.wantServiceLog()

		c.answer("yes")
		if out := c.mustRun(line); strings.Count(out, "Type yes") != 1 || strings.Contains(out, "as before") {
			t.Errorf("want one question, and no advice to start the member; got\n%s", out)
		}
		c.wantServiceLog(repairSteps...)
		c.wantValue("a", "written")
	}
}

// TestSalvageInAScript has stopped the service. Only with --data-dir may the script have a terminal.
func TestSalvageInAScript(t *testing.T) {
	for _, flags := range []string{"", "--data-dir DATA"} {
		c := newDamagedCard(t)
		c.setState("kitchen", "inactive")
		if flags != "" {
			c.answer("no")
		}
		wantTexts(t, c.mustRun("check --salvage "+flags), "start the member as before")
		c.wantServiceLog()
	}
}

// The service fails again and again, so the script has not stopped it.
func TestSalvageInAScriptWithoutInput(t *testing.T) {
	c := newDamagedCard(t)
	wantTexts(t, c.mustRun("check --salvage"), "start the member as before")
	c.wantServiceLog()
}

func TestRefusedSalvageStartsTheServiceAgain(t *testing.T) {
	c := newCard(t)
	c.configure("berlin")
	c.backUp("a", "1")
	c.install()
	c.answer("yes\nno")
	wantTexts(t, c.mustRun("check --salvage"), "Nothing was found", "nothing was changed")
	c.wantServiceLog("stop kitchen", "start kitchen")
}
