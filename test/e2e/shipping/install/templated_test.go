//go:build linux

package install

import (
	"regexp"
	"strings"
	"testing"

	"limpet/test/e2e/harness/releases"
)

// The marks that install.md promises to scripts.
var (
	noChangeMark = regexp.MustCompile(`(?m)^\[INFO\]  no change:`)
	wouldMark    = regexp.MustCompile(`(?m)^\[INFO\]  would `)
)

// effect is what a run of install.sh does.
type effect string

const (
	doesNothing effect = "nothing"
	onlyWrites  effect = "a change without a start"
	restarts    effect = "a start"
)

// checkEffect runs a command line of install.sh as a dry run, and then for real. Both must report the effect.
func (m *Machine) checkEffect(service, line string, want effect) {
	m.t.Helper()
	const listFiles = `find /etc /usr/local ! -type d -printf '%p %T@\n' | sort`
	pid := m.pid(service)
	before := m.Must(listFiles)
	dry := m.Must(line + " --dry-run")
	if diff := diffLines(before, m.Must(listFiles)); len(diff) > 0 {
		m.t.Errorf("%s: the dry run has changed %q", line, diff)
	}
	said := m.Must(line)

	changes := want != doesNothing
	saysStart := strings.Contains(dry, "would restart") || strings.Contains(dry, "would start")
	if wouldMark.MatchString(dry) != changes || saysStart != (want == restarts) {
		m.t.Errorf("%s: want %s, but the dry run says:\n%s", line, want, dry)
	}
	if now := m.pid(service); noChangeMark.MatchString(said) == changes || (now != pid) != (want == restarts) {
		m.t.Errorf("%s: want %s, got the process %s after %s, and:\n%s", line, want, now, pid, said)
	}
}

// edit is a script that changes a machine, and the effect that the next run of install.sh must have.
type edit struct {
	script string
	want   effect
}

// checkEdits checks each edit, and that a second run after it does nothing.
func (m *Machine) checkEdits(service string, edits []edit) {
	m.t.Helper()
	for _, e := range edits {
		m.t.Log(e.script)
		m.Must("cd /etc/" + service + " && " + e.script)
		m.checkEffect(service, installHere, e.want)
		if said := m.Must(installHere); !noChangeMark.MatchString(said) {
			m.t.Errorf("after %s, the second run says:\n%s", e.script, said)
		}
	}
}

func TestToolWritesSettings(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newPlainBoards(t, 1)[0]
	const prepare = "INSTALL_LIMPET_SKIP_START=true " + installHere + " --notify-url http://127.0.0.1:1/first"
	m.checkEffect("limpet", prepare, onlyWrites)
	m.checkEffect("limpet", prepare, doesNothing)
	m.checkEffect("limpet", installHere, restarts)

	m.checkEdits("limpet", []edit{
		{"sort -r -o config.yaml config.yaml && echo '# by a tool' >>config.yaml", doesNothing},
		{"echo 'quota-backend-bytes: 4294967296' >>config.yaml", restarts},
		{"echo http://127.0.0.1:1/second >notify-url", restarts},
		{"sed -i /client/d config.yaml", doesNothing}, // the port file has the same values
		{"sed -i s/2379/3379/ config.yaml.client-port", restarts},
		{"limpet token rotate && limpet token rotate --finish", doesNothing},
		{"systemctl disable limpet", onlyWrites},
		{"rm /usr/local/bin/limpet-killall.sh", onlyWrites},
		{"echo '# by hand' >>/etc/systemd/system/limpet.service", restarts},
	})
	checkSays(t, m.Must("limpet status --output json"), "4294967296", "3379")

	m.Must("limpet token generate >/etc/limpet/token")
	m.checkUnchanged(func() { m.Start("install.sh", installHere).MustFail("token is not this member's") })
	m.checkEffect("limpet", installHere+" --force", restarts)
	m.Must(`test "$(cat /etc/limpet/token)" = "$(limpet token show)"`)
}

func TestToolWritesWitnessSettings(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newPlainBoards(t, 1)[0]
	const invite = "/root/here/limpet witness invite --token-file /root/token --boards "
	m.Write("/root/token", token, 0o600)
	m.Write("/etc/systemd/system/limpet-witness.service.d/own.conf",
		"[Service]\nEnvironment=LIMPET_WITNESS_LOG_FORMAT=text\n", 0o644)
	m.Must(invite + "127.0.0.1 >/root/invite")
	m.checkEffect(witnessService, installHere+" --witness /root/invite", restarts)

	m.checkEdits(witnessService, []edit{
		{"sort -r -o witness.env witness.env && echo '# by a tool' >>witness.env", doesNothing},
		{`echo 'LIMPET_WITNESS_NAME="judge"' >>witness.env`, restarts},
		{invite + "127.0.0.2 >invite", restarts},
		{"mount -t tmpfs hidden /proc/$(systemctl show limpet-witness -p MainPID --value)", restarts},
	})
	checkSays(t, m.Must("limpet witness status -o json"), `"judge"`)
}

// TestToolReplacesProgram puts the program beside a running member of the last release.
func TestToolReplacesProgram(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newPlainBoards(t, 1)[0]
	m.copyRelease(releases.Last())
	m.Must("sh /root/old/install.sh --max-txn-ops 200 --notify-url http://127.0.0.1:1/first")
	const unapplied = "/root/here/limpet facts unapplied /etc/limpet/config.yaml"
	if got := m.Must(unapplied); got != "" {
		t.Errorf("without an edit, got the unapplied settings %q", got)
	}
	m.Must("cp /etc/limpet/config.yaml /root && sed -i s/200/300/ /etc/limpet/config.yaml")
	checkSays(t, m.Must(unapplied), "max-txn-ops")

	m.Must("cp /root/config.yaml /etc/limpet && install /root/here/limpet /usr/local/bin")
	checkSays(t, m.Must(installHere+" --dry-run"), "started: the program")
	m.checkEffect("limpet", installHere, restarts)
	m.checkEdits("limpet", []edit{{"install /root/here/limpet /usr/local/bin", doesNothing}})
}

// TestToolPinsTheLastRelease runs this install.sh with the program of the last release.
func TestToolPinsTheLastRelease(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newPlainBoards(t, 1)[0]
	m.copyRelease(releases.Last())
	m.Must("cp /root/here/install.sh /root/old")

	const pinned = "sh /root/old/install.sh"
	m.checkEffect("limpet", pinned, restarts)
	m.checkEffect("limpet", pinned, doesNothing)
	m.checkEffect("limpet", pinned+" --max-txn-ops 200", restarts)
}

func TestK3sTwice(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	all := newBoardsForK3s(t, 2)
	for i, line := range []string{installHere + " --k3s", installHere + " --k3s --bootstrap-expect 3"} {
		all[i].checkEffect("limpet", line, restarts)
		all[i].checkEffect("limpet", line, doesNothing)
	}

	all[0].Must(getK3s + "sh -s - server")
	all[0].checkEffect("limpet", installHere+" --k3s", doesNothing)
}
