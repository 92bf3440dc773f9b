//go:build linux

package install

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// newMachineAndMirror returns a machine and a mirror.
func newMachineAndMirror(t *testing.T) (*Machine, *Mirror) {
	t.Helper()
	n, all := newMachines(t, 1)
	return all[0], newMirror(t, n)
}

// checkRunning checks that a service is active and enabled, and that it runs the program of this version.
func (m *Machine) checkRunning(service, version string) {
	m.t.Helper()
	for property, want := range map[string]string{"ActiveState": "active", "SubState": "running", "UnitFileState": "enabled", "StatusText": "serving"} {
		if got := m.Unit(service, property); got != want {
			m.t.Errorf("%s of %s on %s is %q, want %q", property, service, m.Name(), got, want)
		}
	}
	exe := m.Path("/proc/" + m.pid(service) + "/exe")
	for _, v := range []string{older, newer} {
		if got := sameFile(m.t, exe, programFile(m.t, v)); got != (v == version) {
			m.t.Errorf("%s on %s runs %s: %v, want it to run %s", service, m.Name(), v, got, version)
		}
	}
}

func (m *Machine) pid(service string) string {
	m.t.Helper()
	return m.Unit(service, "MainPID")
}

func sameFile(t testing.TB, a, b string) bool {
	t.Helper()
	x, err := os.ReadFile(a)
	if err != nil {
		t.Fatal(err)
	}
	y, err := os.ReadFile(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(x) == string(y)
}

// installedPaths are the folders in which an installation can leave files. Other programs on the machine do
// not write there.
const installedPaths = "/etc /home /opt /root /srv /usr /var/lib /var/log /var/spool /tmp /run/limpet"

// fileDetails lists the files in installedPaths with modes, owners and times. It leaves out files that every
// start of a service creates, and what a running member writes to its data directory. The file of events is left
// out, since it appears some seconds after the start. Folders are listed without times, because install.sh creates
// and removes files in some to test them.
func (m *Machine) fileDetails() string {
	m.t.Helper()
	return m.Must("find " + installedPaths + ` \( -path /var/log/journal -o -path '/tmp/systemd-private-*' -o -path '/tmp/namespace-*' \) -prune` +
		` -o \( -path '/var/lib/limpet*/events.json*' -o -path '/srv/limpet/events.json*' \) -prune` +
		` -o \( -type d -o -path '/var/lib/limpet*' -o -path '/srv/limpet/*' \) -printf '%p %M %u:%g\n'` +
		` -o -printf '%p %M %u:%g %s %T@ %l\n' 2>/dev/null | sort; true`)
}

// fileNames lists the names of the same files.
func (m *Machine) fileNames() string {
	m.t.Helper()
	return regexp.MustCompile(`(?m) .*$`).ReplaceAllString(m.fileDetails(), "")
}

// diffLines returns the lines that only one of two texts has.
func diffLines(a, b string) []string {
	inA, inB := map[string]bool{}, map[string]bool{}
	for line := range strings.Lines(a) {
		inA[line] = true
	}
	var diff []string
	for line := range strings.Lines(b) {
		if inB[line] = true; !inA[line] {
			diff = append(diff, "+ "+strings.TrimSpace(line))
		}
	}
	for line := range strings.Lines(a) {
		if !inB[line] {
			diff = append(diff, "- "+strings.TrimSpace(line))
		}
	}
	return diff
}

// TestNewMachine installs limpet on a new machine with one command. The service must run, and its files must
// have the right owners and modes.
func TestNewMachine(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	text := m.Install(from, "", "LIMPET_TOKEN="+token).MustSucceed()
	for _, want := range []string{"downloading limpet " + older, "creating the user limpet", "limpet is ready"} {
		if !strings.Contains(text, want) {
			t.Errorf("install.sh did not say %q:\n%s", want, text)
		}
	}
	m.checkRunning("limpet", older)
	if got := m.Must("ps -o user= -p " + m.pid("limpet")); got != "limpet" {
		t.Errorf("the service runs as %s, want limpet", got)
	}
	m.Must("limpet status")
	m.checkRefusesNobody()
	m.Must("etcdctl put greeting hello")
	if got := m.Must("etcdctl get greeting --print-value-only"); got != "hello" {
		t.Errorf("greeting is %q, want hello", got)
	}
	for path, want := range map[string]string{
		"/usr/local/bin/limpet":              "-rwxr-xr-x root:root",
		"/usr/local/bin/limpet-uninstall.sh": "-rwxr-xr-x root:root",
		"/usr/local/bin/limpet-killall.sh":   "-rwxr-xr-x root:root",
		"/usr/local/bin/etcdctl":             "-rwxr-xr-x root:root",
		"/etc/systemd/system/limpet.service": "-rw-r--r-- root:root",
		"/etc/limpet":                        "drwxr-xr-x root:root",
		"/etc/limpet/config.yaml":            "-rw-r--r-- root:root",
		"/etc/limpet/token":                  "-rw------- limpet:limpet",
		"/var/lib/limpet":                    "drwx------ limpet:limpet",
		"/run/limpet":                        "drwxr-xr-x limpet:limpet",
	} {
		if got := m.Must("stat -c '%A %U:%G' " + path); got != want {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
	if got := m.Must("find /var/lib/limpet -perm /077 ! -type l; find / -xdev -name 'limpet-install.*'; find / -xdev -name '*.new' -path '*limpet*'"); got != "" {
		t.Errorf("readable by others, or left over: %s", got)
	}
	if got := strings.TrimSpace(m.Read("/etc/limpet/token")); got != token {
		t.Errorf("the token is %q, want the one that was given", got)
	}
	if text := m.Read("/etc/limpet/config.yaml"); strings.Contains(text, token) || !strings.Contains(text, "token-file:") {
		t.Errorf("the token must be in its own file; config.yaml has:\n%s", text)
	}
	m.checkSandbox("limpet", 2)
}

// checkSandbox checks that the exposure of a service, as systemd-analyze rates it from 0 to 10, is at most
// bound.
func (m *Machine) checkSandbox(service string, bound float64) {
	m.t.Helper()
	text := m.Must("systemd-analyze security --no-pager " + service + ".service | tail -n 1")
	figure := regexp.MustCompile(`[0-9]+\.[0-9]+`).FindString(text)
	got, err := strconv.ParseFloat(figure, 64)
	if err != nil || got > bound {
		m.t.Errorf("systemd-analyze security: %q (%v), want at most %v", text, err, bound)
	}
	m.t.Logf("systemd-analyze security: %s", text)
}

// TestInstallAgain repeats an installation. The same settings must change nothing, and new ones must be
// applied.
func TestInstallAgain(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	m.Install(from, "--quota-backend-bytes 1073741824", "LIMPET_TOKEN="+token, "LIMPET_MAX_TXN_OPS=256").MustSucceed()
	pid := m.pid("limpet")
	before := m.fileDetails()

	for _, flags := range []string{"", "--quota-backend-bytes 1073741824"} {
		if text := m.Install(from, flags).MustSucceed(); !strings.Contains(text, "no change") {
			t.Errorf("install.sh %s, again, did not say %q:\n%s", flags, "no change", text)
		}
	}
	if got := m.pid("limpet"); got != pid {
		t.Errorf("the service was restarted: process %s, was %s", got, pid)
	}
	if diff := diffLines(before, m.fileDetails()); len(diff) > 0 {
		t.Errorf("files changed:\n%s", strings.Join(diff, "\n"))
	}
	if got := from.Requests(programPath(older)); got != 1 {
		t.Errorf("the program was downloaded %d times, want once", got)
	}

	m.Install(from, "--quota-backend-bytes 2147483648").MustSucceed()
	again := m.pid("limpet")
	if again == pid {
		t.Error("another flag did not restart the service")
	}
	m.checkRunning("limpet", older)
	m.checkSettings("quota-backend-bytes: 2147483648", "max-txn-ops: 256")
	if got := m.Must("limpet status --output json"); !strings.Contains(got, "2147483648") {
		t.Errorf("limpet status does not show the new quota: %s", got)
	}

	m.Install(from, "", "INSTALL_LIMPET_FORCE_RESTART=true").MustSucceed()
	if got := m.pid("limpet"); got == again {
		t.Error("INSTALL_LIMPET_FORCE_RESTART did not restart the service")
	}

	// Invalid settings must change nothing.
	before, pid = m.fileDetails(), m.pid("limpet")
	m.Install(from, "--no-such-flag 7").MustFail("no-such-flag")
	m.Install(from, "--quota-backend-bytes much").MustFail("quota-backend-bytes")
	m.Install(from, "", "INSTALL_LIMPET_SKIP_START=perhaps").MustFail("INSTALL_LIMPET_SKIP_START")
	if diff := diffLines(before, m.fileDetails()); len(diff) > 0 {
		t.Errorf("a refused installation changed:\n%s", strings.Join(diff, "\n"))
	}
	if got := m.pid("limpet"); got != pid {
		t.Error("a refused installation restarted the service")
	}
}

func (m *Machine) checkSettings(lines ...string) {
	m.t.Helper()
	text := m.Read("/etc/limpet/config.yaml")
	for _, want := range lines {
		if !strings.Contains(text, want+"\n") {
			m.t.Errorf("config.yaml has no line %q:\n%s", want, text)
		}
	}
}

// TestDoesNotStart checks that install.sh reports at once if the member cannot start, with the member's own
// error.
func TestDoesNotStart(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	const elsewhere = "http://192.0.2.1:2379" // no machine has this address
	m.Install(from, "--listen-client-urls "+elsewhere).MustFail("cannot listen on 192.0.2.1:2379")
	text := m.Install(from, onlyForRoot).MustFail("limpet failed to start")
	checkSays(t, text, "cannot listen on 127.0.0.1:80")
	m.checkOff("limpet")
	m.Install(from, m.remoteClientFlags()).MustSucceed()
	m.checkRunning("limpet", older)
}

// TestBadDownloads checks that incomplete or changed downloads leave nothing on a new machine, and change no
// existing installation.
func TestBadDownloads(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	refuses := func() {
		t.Helper()
		before := m.fileDetails()
		for _, c := range []struct {
			how  damage
			path string
			why  string
		}{
			{byteChanged, programPath(newer), "checksum mismatch"},
			{truncated, programPath(newer), "cannot be fetched"},
			{byteChanged, programPath(newer) + ".sha256", "checksum mismatch"},
			{truncated, programPath(newer) + ".sha256", "cannot be fetched"},
			{truncated, "/install.sh", ""}, // half of the script
		} {
			from.Damage(c.path, c.how)
			o := m.Install(from, "", "INSTALL_LIMPET_VERSION="+newer)
			if c.why == "" {
				o.ExitCode()
			} else {
				o.MustFail(c.why)
			}
			from.Damage(c.path, 0)
			if diff := diffLines(before, m.fileDetails()); len(diff) > 0 {
				t.Errorf("with damaged %s (%d):\n%s", c.path, c.how, strings.Join(diff, "\n"))
			}
		}
		m.Install(from, "", "INSTALL_LIMPET_VERSION=v9.9.9").MustFail("cannot be fetched")
		m.Install(from, "", "INSTALL_LIMPET_CHANNEL=none").MustFail("cannot be fetched")
		if diff := diffLines(before, m.fileDetails()); len(diff) > 0 {
			t.Errorf("with an unknown version:\n%s", strings.Join(diff, "\n"))
		}
	}
	refuses()
	m.Install(from, "").MustSucceed()
	pid := m.pid("limpet")
	refuses()
	if got := m.pid("limpet"); got != pid {
		t.Errorf("the service runs as process %s, was %s", got, pid)
	}
	m.checkRunning("limpet", older)
}

// TestInterruptedUpgrade kills install.sh when the new program is in place. The next run must finish the
// upgrade, although it finds no changes to make.
func TestInterruptedUpgrade(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	m.Install(from, "").MustSucceed()
	m.Must("etcdctl put before upgrade")
	m.Write("/opt/cut/systemctl", "#!/bin/sh\ncase $1 in enable) kill -9 $PPID ;; esac\nexec /usr/bin/systemctl \"$@\"\n", 0o755)
	from.SetStable(newer)
	m.Start("install.sh", "curl -sfL "+from.URL+"/install.sh >/root/install.sh; export PATH=/opt/cut:$PATH; sh /root/install.sh", "INSTALL_LIMPET_MIRROR="+from.URL).MustFail("upgrading")
	if got := m.Must("limpet version"); !strings.Contains(got, newer) {
		t.Fatalf("install.sh was killed too early: limpet version prints %s, want %s", got, newer)
	}
	m.checkRunning("limpet", older)
	m.Install(from, "").MustSucceed()
	m.checkRunning("limpet", newer)
	m.waitValue("before", "upgrade")
	pid := m.pid("limpet")
	if text := m.Install(from, "").MustSucceed(); !strings.Contains(text, "no change") || m.pid("limpet") != pid {
		t.Errorf("install.sh, once more, did not say %q, or restarted the service:\n%s", "no change", text)
	}
}

// TestSkipStart prepares a machine without enabling or starting the service, as for an image.
func TestSkipStart(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	m.Install(from, "", "INSTALL_LIMPET_SKIP_START=true", "INSTALL_LIMPET_SKIP_ENABLE=true", "INSTALL_LIMPET_SYMLINK=skip", "INSTALL_LIMPET_BIN_DIR=/opt/limpet/bin", "INSTALL_LIMPET_VERSION="+newer).MustSucceed()
	if got := m.Unit("limpet", "ActiveState") + " " + m.Unit("limpet", "UnitFileState"); got != "inactive disabled" {
		t.Errorf("limpet.service is %s, want inactive disabled", got)
	}
	if m.Exists("/opt/limpet/bin/etcdctl") || m.Exists("/usr/local/bin/limpet") {
		t.Error("a link etcdctl was made, or /usr/local/bin was used")
	}
	reboot(m)
	if got := m.Unit("limpet", "ActiveState"); got != "inactive" {
		t.Errorf("after a reboot limpet.service is %s, want inactive", got)
	}
	// The program is installed already: nothing is downloaded, and the service starts.
	before := from.Requests(programPath(newer))
	m.Must("ln -s /bin/true /usr/bin/etcdctl") // the machine has another etcdctl
	m.Install(from, "", "INSTALL_LIMPET_SKIP_DOWNLOAD=true", "INSTALL_LIMPET_BIN_DIR=/opt/limpet/bin").MustSucceed()
	m.checkRunning("limpet", newer)
	if m.Exists("/opt/limpet/bin/etcdctl") {
		t.Error("a link etcdctl was made although there is an etcdctl")
	}
	if got := from.Requests(programPath(newer)); got != before {
		t.Error("INSTALL_LIMPET_SKIP_DOWNLOAD downloaded")
	}
	skip := []string{"INSTALL_LIMPET_SKIP_START=true", "INSTALL_LIMPET_SKIP_DOWNLOAD=true", "INSTALL_LIMPET_BIN_DIR=/opt/limpet/bin"}
	checkSays(t, m.Install(from, "", skip...).MustSucceed(), "will start at the next boot")
	m.Must("/opt/limpet/bin/limpet-uninstall.sh --force")
	if got := m.Must("ls -A /opt/limpet/bin"); got != "" {
		t.Errorf("after uninstalling, /opt/limpet/bin has %s", fmt.Sprintf("%q", got))
	}
	m.Install(from, "", "INSTALL_LIMPET_SKIP_DOWNLOAD=true").MustFail("/usr/local/bin/limpet does not exist")
}
