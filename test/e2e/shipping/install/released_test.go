//go:build linux

package install

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"limpet/test/e2e/harness/programs"
	"limpet/test/e2e/harness/releases"
)

// The tests in this file follow upgrade.md with installed nodes of the last two releases.

const (
	tooOld       = "which is too old for"
	stopTogether = "stop all members of that release, and upgrade them together"
)

// tooOldRelease returns the release that does not mix with the current program.
func tooOldRelease() releases.Release { return releases.LastTwo()[0] }

// copyRelease writes the program and the install.sh of a release to /root/old.
func (m *Machine) copyRelease(r releases.Release) {
	m.t.Helper()
	program, err := programs.Released(m.t.Context(), r.Commit)
	if err != nil {
		m.t.Fatal(err)
	}
	script, err := exec.CommandContext(m.t.Context(), "git", "show", r.Commit+":install.sh").Output()
	if err != nil {
		m.t.Fatal(err)
	}

	m.writeProgram("/root/old/limpet", program)
	m.Write("/root/old/install.sh", string(script), 0o644)
}

// installRelease makes the boards a cluster of a release. witness may be nil.
func installRelease(r releases.Release, boards []*Machine, witness *Machine) {
	line := fmt.Sprint("sh /root/old/install.sh --bootstrap-expect ", len(boards))
	for _, m := range boards {
		m.copyRelease(r)
		m.Start("install.sh", line, tokenOption).MustSucceed()
	}
	boards[0].waitMembers(len(boards))

	if witness != nil {
		witness.copyRelease(r)
		witness.Write("/root/old/invite", boards[0].Must("limpet witness invite")+"\n", 0o600)
		witness.Start("install.sh", "sh /root/old/install.sh --witness /root/old/invite").MustSucceed()
		witness.waitOutput("limpet witness status", "it has a vote")
	}
	boards[0].waitFinding("survives-loss")
}

// checkShared writes a new key on the first board, and reads it and all earlier ones on each board.
func checkShared(boards []*Machine, keys *[]string, key string) {
	*keys = append(*keys, key)
	boards[0].waitOutput("etcdctl put "+key+" "+key, "OK")
	for _, m := range boards {
		for _, key := range *keys {
			m.waitValue(key, key)
		}
	}
}

// checkUpgradeRefused checks that install.sh names cause and remedy, and changes neither the files nor the process.
func (m *Machine) checkUpgradeRefused(service, variables string) {
	m.t.Helper()
	state := "sha256sum /usr/local/bin/* /etc/" + service + "/*; systemctl show -p MainPID " + service
	before := m.Must(state)

	screen := strings.Join(strings.Fields(m.typeRefused(variables+" sh install.sh")), " ")
	checkSays(m.t, screen, tooOldRelease().Version, tooOld, stopTogether, "Nothing was changed")
	if after := m.Must(state); after != before {
		m.t.Errorf("a refused upgrade has changed\n%s\nto\n%s", before, after)
	}
}

// checkAdvice waits until doctor names the member that is too old, and checks that it advises nothing else.
func (m *Machine) checkAdvice() {
	m.t.Helper()
	const doctor = "limpet doctor | tr -s ' \\n' ' '"
	m.waitOutput(doctor, "There is no connection with .*"+tooOld+".*"+stopTogether)

	said := m.Must(doctor)
	m.t.Logf("doctor on %s: %s", m.Name(), said)
	for _, wrong := range []string{"firewall", "limpet recover", "member remove", "Fix the connection"} {
		if strings.Contains(said, wrong) {
			m.t.Errorf("doctor on %s advises %q", m.Name(), wrong)
		}
	}
	checkSays(m.t, m.Must("limpet help upgrade/skip-a-release"), "systemctl stop limpet")
}

func TestSkipARelease(t *testing.T) {
	t.Parallel()
	all := newPlainBoards(t, 3)
	installRelease(tooOldRelease(), all, nil)
	var keys []string
	checkShared(all, &keys, "old")

	last := all[2]
	last.checkUpgradeRefused("limpet", "")
	last.checkUpgradeRefused("limpet", "INSTALL_LIMPET_FORCE_RESTART=true")
	last.Must("systemctl stop limpet")
	last.checkUpgradeRefused("limpet", "")
	last.Must("systemctl start limpet")
	checkShared(all, &keys, "refused")

	// The owner replaces the program all the same.
	last.Must("install -m 755 /root/here/limpet /usr/local/bin/limpet")
	checkSays(t, last.Run("limpet config set --restart").Stderr, stopTogether)
	checkSays(t, last.Run("INSTALL_LIMPET_STARTS=true limpet config set --restart").Stderr, stopTogether)
	last.waitOutput("limpet doctor | tr -s ' \\n' ' '", "does not mix with this program")
	last.Must("systemctl restart --no-block limpet")
	last.checkAdvice()
	last.waitOutput("journalctl -u limpet", stopTogether)
	all[0].waitOutput("journalctl -u limpet", stopTogether)
	all[0].waitOutput("limpet status 2>&1 | tr -s ' \\n' ' '", stopTogether)
	checkShared(all[:2], &keys, "isolated")

	for _, m := range all {
		m.typeLine("sudo systemctl stop limpet")
	}
	for _, m := range all {
		m.typeLine("sh install.sh")
	}
	checkShared(all, &keys, "new")
	all[0].waitFinding("members-alike")
}

func TestSkipAReleaseWithWitness(t *testing.T) {
	t.Parallel()
	all := newPlainBoards(t, 3)
	boards, witness := all[:2], all[2]
	installRelease(tooOldRelease(), boards, witness)
	var keys []string
	checkShared(boards, &keys, "old")

	boards[0].checkUpgradeRefused("limpet", "")
	witness.checkUpgradeRefused(witnessService, "")
	checkShared(boards, &keys, "refused")

	// The owner replaces the witness's program all the same, and then puts the old one back.
	const replace = "install -m 755 /root/%s/limpet /usr/local/bin/limpet; systemctl restart --no-block limpet-witness"
	witness.Must(fmt.Sprintf(replace, "here"))
	witness.waitOutput("limpet witness status | tr -s ' \\n' ' '", stopTogether)
	boards[0].waitOutput("limpet status 2>&1 | tr -s ' \\n' ' '", "upgrade the older")
	witness.Must(fmt.Sprintf(replace, "old"))
	witness.waitOutput("limpet witness status", "it has a vote")

	// The owner forgets the witness at first.
	for _, m := range boards {
		m.typeLine("sudo systemctl stop limpet")
	}
	boards[0].checkUpgradeRefused("limpet", "")

	// The witness is off during the upgrade, and returns with its old program.
	witness.Must("systemctl stop limpet-witness")
	for _, m := range boards {
		m.typeLine("sh install.sh")
	}
	witness.Must("systemctl start --no-block limpet-witness")
	checkShared(boards, &keys, "new")
	boards[0].checkAdvice()
	witness.waitOutput("limpet witness status | tr -s ' \\n' ' '", stopTogether)

	witness.typeLine("sudo systemctl stop limpet-witness; sh install.sh")
	boards[0].waitFinding("survives-loss")
	boards[1].Must("systemctl kill --signal KILL limpet; systemctl stop limpet")
	checkShared(boards[:1], &keys, "witnessed")
}

// TestSkipAReleaseWithPackages has the Debian package take over two nodes and their witness.
func TestSkipAReleaseWithPackages(t *testing.T) {
	t.Parallel()
	install, _, _, _ := packageBlocks(t)
	n, all := newMachines(t, 3)
	from := newMirror(t, n)
	boards := all[:2]
	installRelease(tooOldRelease(), boards, all[2])
	var keys []string
	checkShared(boards, &keys, "old")

	services := []string{"limpet", "limpet", witnessService}
	for i, m := range all {
		pid := m.pid(services[i])
		m.useOnlyMirror()
		said := m.runGuideText(from, install)
		checkSays(t, said, "was not restarted", tooOld, stopTogether, "systemctl restart "+services[i])
		if got := m.pid(services[i]); got != pid {
			t.Errorf("the service on %s was restarted: process %s, was %s", m.Name(), got, pid)
		}
	}
	checkShared(boards, &keys, "refused")

	for i, m := range all {
		m.Must("systemctl stop " + services[i])
	}
	for i, m := range all {
		m.Must("systemctl restart --no-block " + services[i])
	}
	checkShared(boards, &keys, "new")
	boards[0].waitFinding("survives-loss")
	boards[1].checkRunning("limpet", newer)
}

func TestSoleMemberSkipsARelease(t *testing.T) {
	t.Parallel()
	m := newPlainBoards(t, 1)[0]
	m.copyRelease(tooOldRelease())
	m.Must("sh /root/old/install.sh && limpet put a b")

	checkSays(t, m.typeLine("sh install.sh"), "upgrading", "limpet is ready")
	m.waitValue("a", "b")
}

// TestRollingUpgradeAndRollback upgrades two nodes and a witness of the previous release, and rolls them back.
func TestRollingUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	all := newPlainBoards(t, 3)
	boards, witness := all[:2], all[2]
	installRelease(releases.Last(), boards, witness)
	var keys []string

	for _, m := range all {
		checkSays(t, m.typeLine("sh install.sh"), "upgrading")
		boards[0].waitFinding("survives-loss")
		checkShared(boards, &keys, "upgraded-"+m.Name())
	}

	for _, m := range all {
		m.Must("install -m 755 /root/old/limpet /usr/local/bin/limpet")
		if m == witness {
			m.Must("systemctl restart limpet-witness")
		} else {
			checkSays(t, m.typeLine("sudo limpet config set --restart"), "limpet is ready")
		}
		boards[0].waitFinding("survives-loss")
		checkShared(boards, &keys, "rolled-back-"+m.Name())
	}

	// The uninstaller of the new release would ask the old program with flags that it lacks.
	steps := witness.Must("/root/here/limpet help upgrade/go-back-to-an-older-version")
	witness.typeLine(printedCommand(t, steps, `INSTALL_LIMPET_SKIP_DOWNLOAD=true sh install\.sh`))
	witness.Must("limpet-witness-uninstall.sh --keep-data")
}

// TestRollback takes a new installation back to the previous release, and uninstalls that.
func TestRollback(t *testing.T) {
	t.Parallel()
	m := newPlainBoards(t, 1)[0]
	before := m.Must("ls -A /var/lib")
	m.copyRelease(releases.Last())
	m.typeLine("sh install.sh")
	m.Must("limpet put a b")

	m.typeLine("sudo install -m 755 /root/old/limpet /usr/local/bin/limpet")
	screen := m.typeLine("sudo limpet config set --restart")
	checkSays(t, screen, "limpet is ready")
	for line := range strings.Lines(screen) {
		if strings.Contains(line, "warning") && !strings.Contains(line, "drops the line") {
			t.Errorf("upgrade.md does not explain %q", line)
		}
	}
	m.waitValue("a", "b")

	m.Must("limpet-uninstall.sh --force --delete-snapshots")
	if left := diffLines(before, m.Must("ls -A /var/lib")); len(left) > 0 {
		t.Errorf("the uninstallation has left %q", left)
	}
}
