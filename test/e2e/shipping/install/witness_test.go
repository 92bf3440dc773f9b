//go:build linux

package install

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"limpet/test/e2e/faults/hosts"
)

const (
	witnessService = "limpet-witness"
	hasVote        = "has joined its cluster, and has a vote"
)

// checkSays checks that an output has all these texts.
func checkSays(t testing.TB, output string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(output, want) {
			t.Errorf("want %q in:\n%s", want, output)
		}
	}
}

// waitOutput repeats a script until its output matches the pattern.
func (m *Machine) waitOutput(script, pattern string) {
	m.t.Helper()
	m.Eventually(script+" on "+m.Name(), func() error {
		if got := m.Run(script); !regexp.MustCompile(pattern).MatchString(got.Stdout) {
			return fmt.Errorf("want %q in:\n%s%s", pattern, got.Stdout, got.Stderr)
		}
		return nil
	})
}

// checkRefusals runs install.sh with each set of flags. Each run must fail with its reason, and change no file.
func (m *Machine) checkRefusals(reasons map[string]string, env ...string) {
	m.t.Helper()
	before := m.fileDetails()
	for flags, why := range reasons {
		if text := m.Start("install.sh", "cd /root/here; sh install.sh "+flags, env...).MustFail(why); strings.Contains(text, token) {
			m.t.Errorf("install.sh %s printed the token:\n%s", flags, text)
		}
	}
	if diff := diffLines(before, m.fileDetails()); len(diff) > 0 {
		m.t.Errorf("refused runs changed:\n%s", strings.Join(diff, "\n"))
	}
}

// writeUnreachableInvite writes /root/here/invite for boards that do not run.
func (m *Machine) writeUnreachableInvite() {
	m.t.Helper()
	m.copyInstaller()
	m.Write("/root/here/token", token, 0o600)
	m.Must("cd /root/here; ./limpet witness invite --token-file token --boards 127.0.0.1 >invite")
}

// TestWitness installs two boards and a witness with the lines that install.sh prints. It upgrades the witness,
// loses a board, and finally uninstalls the witness.
func TestWitness(t *testing.T) {
	t.Parallel()
	const (
		boards  = "LIMPET_TOKEN=$(cat token) sh install.sh --bootstrap-expect 2 --expect-witness"
		invite  = "(umask 077; limpet witness invite >invite)"
		install = "sh install.sh --witness invite"
	)
	n, all := newMachines(t, 3)
	from := newMirror(t, n)
	a, b, w := all[0], all[1], all[2]
	for _, m := range all {
		m.copyInstaller()
	}
	a.Write("/root/here/token", token, 0o600)
	const join = "sh install.sh --bootstrap-expect 2 --expect-witness " +
		"--listen-client-urls https://127.0.0.1:2379 --ui-address http://127.0.0.1:2384 --auto-tls --client-cert-auth\n"
	checkSays(t, a.runGuideText(from, boards), "LIMPET_TOKEN=TOKEN "+join, invite, install)
	b.runGuideText(from, join, tokenOption)
	a.waitMembers(2)
	a.runGuideText(from, invite)
	a.Install(from, "--witness /root/here/invite").MustFail("this machine has a member")

	w.Write("/root/here/invite", a.Read("/root/here/invite"), 0o600)
	before := w.fileNames()
	checkSays(t, w.runGuideText(from, install), hasVote)
	w.waitDoctor("limpet doctor", 0, "The witness can vote", "limpet-witness runs")
	checkSays(t, w.Run("limpet status").Stderr, "this machine has a witness")
	w.checkSandbox(witnessService, 1.5)
	checkSays(t, w.Must("stat -c '%A %U' /etc/limpet-witness/invite /var/lib/limpet-witness"), "-rw------- limpet\ndrwx------ limpet")
	if got := w.Run("grep -rl " + token + " /etc/limpet* /var/lib/limpet*; find /etc/limpet* /var/lib/limpet* -name '*token*'"); got.Stdout != "" {
		t.Errorf("the witness has a token in %s", got.Stdout)
	}
	checkSays(t, w.Install(from, "").MustSucceed(), "no change", hasVote)
	from.SetStable(newer)
	checkSays(t, w.Install(from, "").MustSucceed(), "upgrading limpet", hasVote)
	checkSays(t, w.Must("limpet witness status -o json"), newer)

	a.checkWrites("1")
	a.Must("systemctl kill --signal KILL limpet; systemctl stop limpet")
	b.checkWrites("2")
	reboot(w)
	b.checkWrites("3")
	b.Install(from, "--max-txn-ops 200").MustFail("the cluster would stop")
	w.Install(from, "--log-level debug").MustFail("the cluster would stop")
	w.Start("uninstall", "limpet-witness-uninstall.sh").MustFail("a member does not answer")
	w.Start("keep", "limpet-witness-uninstall.sh --keep-data").MustFail("the cluster would stop")
	b.Start("keep", "limpet-uninstall.sh --keep-data").MustFail("the cluster would stop")
	a.Must("systemctl start --no-block limpet")
	a.checkWrites("4")

	w.waitOutput("limpet witness status -o json", `(?s)"connected": *true.*"connected": *true`)
	text := w.Must("limpet-witness-uninstall.sh")
	w.checkNothingLeft(before)
	remove := regexp.MustCompile(`limpet member remove [0-9a-f]+`).FindString(text)
	if remove == "" {
		t.Fatalf("uninstalling did not print how to remove the member:\n%s", text)
	}
	a.Must(remove)
	a.waitMembers(2)
	b.checkWrites("5")
}

// TestWitnessSettings checks flags and refusals, with a witness that reaches no board.
func TestWitnessSettings(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	m.writeUnreachableInvite()
	m.Must("cd /root/here; head -c 400 invite >half")
	m.checkRefusals(map[string]string{
		"--witness":                                "needs a value",
		"--witness -":                              "needs a file name",
		"--invite invite":                          "--witness FILE",
		"--witness missing":                        "cannot be read",
		"--witness half":                           "half is not a valid invite",
		"--witness token":                          "token is not a valid invite",
		"--witness invite --token=" + token:        "does not take --token;",
		"--witness invite --restore-from /mnt":     "does not take --restore-from",
		"--witness invite --name":                  "needs a value",
		"--witness invite --name 'a b'":            "use letters",
		"--witness invite --max-log-bytes 1kB":     "invalid settings",
		"--witness invite --listen-peer-address x": "invalid settings",
		"--witness invite --data-dir here":         "does not begin with /",
		"--witness invite --data-dir /root/here":   "has other files",
	})
	m.checkRefusals(map[string]string{"--witness invite": "does not take the variable LIMPET_TOKEN"}, tokenOption)

	before := m.fileNames()
	const status = "limpet witness status --address '[::1]:2400'"
	text := m.Install(from, "--witness=/root/here/invite --name router --data-dir=/srv/votes --listen-status-address [::1]:2400",
		"LIMPET_WITNESS_MAX_LOG_BYTES=2MiB").MustSucceed()
	checkSays(t, text, "[WARN]  the witness has not reached a member", status)
	checkSays(t, m.Must(status+" -o json"), `"router"`, "2097152")
	checkSays(t, m.Must("limpet witness can-stop && limpet witness status"), "does not vote now", "router")
	m.checkRefusals(map[string]string{
		"--join board1":         "To make it a member, run limpet-witness-uninstall.sh",
		"--log-level loud":      "invalid settings",
		"--witness half":        "not a valid invite",
		"--data-dir /srv/other": "move that directory",
	})

	// After --keep-data, a run without --witness installs the same witness again.
	id := regexp.MustCompile(`"id": *"\w+"`).FindString(m.Must(status + " -o json"))
	m.Must("limpet-witness-uninstall.sh --keep-data")
	checkSays(t, m.Install(from, "--max-log-bytes=", "INSTALL_LIMPET_SKIP_START=true").MustSucceed(), "was not started")
	m.Must(`sed -i -e 's/=router/="router"/' -e '/^L/s/$/ # a comment/' /etc/limpet-witness/witness.env`)
	m.Must("systemctl start " + witnessService)
	checkSays(t, m.Must(status+" -o json"), id, `"router"`, "67108864")

	m.Write("/srv/votes/notes", "not of limpet", 0o644)
	m.Must("limpet-witness-uninstall.sh && rm /srv/votes/notes && rmdir /srv/votes")
	m.checkNothingLeft(before)
}

// TestSecondWitness checks that the scripts of a witness ask that one, and not the first one of the machine.
func TestSecondWitness(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	m.writeUnreachableInvite()
	const invite, name = "--witness /root/here/invite", "INSTALL_LIMPET_NAME=b"
	m.Install(from, invite+" --listen-status-address off").MustSucceed()
	m.Install(from, invite+" --name second --listen-peer-address off", name).MustSucceed()

	m.Install(from, invite+" --log-level debug", name).MustSucceed()
	if text := m.Must("limpet-b-uninstall.sh 2>&1"); strings.Contains(text, "cannot be asked") {
		t.Errorf("the uninstaller has not asked its witness:\n%s", text)
	}
}

// TestWitnessWithOpenRC installs a witness with busybox's shell, restarts it, and uninstalls it.
func TestWitnessWithOpenRC(t *testing.T) {
	t.Parallel()
	requirePrograms(t, "debootstrap", "systemd-nspawn", "nsenter", "unshare")
	m := bootMachines(t, withOpenRC, hosts.New(t, 1).Hosts())[0]
	m.writeUnreachableInvite()
	text := m.Start("install.sh", "cd /root/here; busybox ash install.sh --witness invite --name router").MustSucceed()
	checkSays(t, text, "has not reached a member")
	if got := m.Must("ps -o user= -C limpet"); got != "limpet" {
		t.Errorf("the service runs as %q, want limpet", got)
	}
	reboot(m)
	m.waitOutput("limpet witness status -o json", `"router"`)
	checkSays(t, m.Must("limpet-witness-uninstall.sh"), "limpet member remove")
	if got := m.Run("pgrep -x limpet; getent passwd limpet; find " + installedPaths + " -name '*limpet*' ! -path '/root/here/*'"); got.Stdout != "" {
		t.Errorf("left after uninstalling: %s", got.Stdout)
	}
}

// TestWitnessPackage makes a witness of the package with the commands of the guide, and purges it. Then the package
// takes over a witness of install.sh.
func TestWitnessPackage(t *testing.T) {
	t.Parallel()
	install, _, purge, _ := packageBlocks(t)
	source, _, _ := strings.Cut(install, "sudo apt-get install")
	m, from := newMachineAndMirror(t)
	m.useOnlyMirror()
	m.writeUnreachableInvite()
	m.runGuideText(from, source)
	checkServices := func(when string) {
		t.Helper()
		const want = "active enabled inactive disabled"
		var states []string
		for _, unit := range []string{witnessService, "limpet"} {
			states = append(states, m.Unit(unit, "ActiveState"), m.Unit(unit, "UnitFileState"))
		}
		if got := strings.Join(states, " "); got != want {
			t.Errorf("%s: the witness and the member are %s, want %s", when, got, want)
		}
	}

	m.runGuideText(from, blockTexts(t, "witness.md")[1], "DEBIAN_FRONTEND=noninteractive")
	checkServices("installed")
	m.Must("install -d -o limpet /srv/votes; limpet witness config set --name nas --data-dir /srv/votes")
	m.Must("dpkg-reconfigure limpet; test -e /srv/votes/witness.json")
	checkSays(t, m.Must("limpet witness status"), "witness nas")
	m.runGuideText(from, purge, "DEBIAN_FRONTEND=noninteractive")
	const left = "pgrep -x limpet; find /etc /var/lib -name 'limpet-witness*'"
	if got := m.Run(left).Stdout; got != "" {
		t.Errorf("left after the purge: %s", got)
	}

	m.Install(from, "--witness /root/here/invite", "INSTALL_LIMPET_SKIP_START=true").MustSucceed()
	m.Must("systemctl start " + witnessService)
	id := regexp.MustCompile(`"id": *"\w+"`).FindString(m.Must("limpet witness status -o json"))
	m.apt("install -y limpet")
	checkServices("taken over")
	checkSays(t, m.Must("limpet witness status -o json"), id, newer)
}
