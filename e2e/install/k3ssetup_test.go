//go:build linux

package install

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"limpet/e2e/hosts"
	"limpet/e2e/proc"
)

// adminKubeconfig is the file that k3s writes for itself.
const adminKubeconfig = `current-context: c
contexts: [{name: c, context: {cluster: c, user: c}}]
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6444", certificate-authority: ../tls/server-ca.crt}}]
users: [{name: c, user: {client-certificate: ../tls/client-admin.crt, client-key: ../tls/client-admin.key}}]
`

// startAPIServer starts the unit k3s with the real API server.
func (m *Machine) startAPIServer(t *testing.T) {
	t.Helper()
	m.writeKubernetesKeys(t)
	m.Write("/var/lib/rancher/k3s/server/cred/admin.kubeconfig", adminKubeconfig, 0o600)
	m.Write("/opt/k3s/apiserver", "exec "+m.apiServerCommand(map[string]string{
		"datastore-endpoint": "$endpoint", "datastore-cafile": "$ca", "datastore-certfile": "$cert",
		"datastore-keyfile": "$key",
	}), 0o644)
	m.Start("k3s", "systemctl start k3s").MustSucceed()
}

// killSetup kills limpet k3s setup when it begins a step, and reboots.
func (m *Machine) killSetup(flags string, step int) {
	m.t.Helper()
	m.Start("a killed setup", fmt.Sprintf(`mkfifo /run/said; %s %s >/run/said &
		while read -r line; do case "$line" in '[%d/'*) kill -KILL $!; exit ;; esac; done </run/said; exit 1`,
		k3sSetup, flags, step)).MustSucceed()
	rebootWithoutWaiting(m)
	m.waitOutput("systemctl is-active basic.target", "^active")
	m.waitOutput("systemctl list-jobs | grep -c limpet; true", "^0")
}

const installOnly = "INSTALL_LIMPET_SKIP_START=true INSTALL_LIMPET_SKIP_ENABLE=true sh /root/here/install.sh"

// TestK3sSetupKeepsObjects moves a real API server from kine. After each kill and reboot, it must have all objects
// with their UIDs and resource versions, and gets one more. Without E2E_LONG=1, the only kill is after the import.
func TestK3sSetupKeepsObjects(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t, "--bind-ro="+proc.Binary(t, proc.KubeAPIServer)+":"+kubernetes+"/kube-apiserver",
		"--bind-ro="+proc.Binary(t, proc.Kubectl)+":"+kubernetes+"/kubectl")
	m.startAPIServer(t)
	const list = "get secrets --output custom-columns=N:.metadata.name,U:.metadata.uid,V:.metadata.resourceVersion"
	want := ""
	check := func(name string) {
		t.Helper()
		m.waitOutput("systemctl is-active k3s", "^active")
		if got := m.waitKubectl(list); want != "" && got != want {
			t.Fatalf("%s: the objects are\n%s\nwant\n%s", name, got, want)
		}
		m.waitKubectl("create secret generic " + name + " --from-literal a=1")
		want = m.waitKubectl(list)
	}
	check("before")
	m.Start("install", installOnly).MustSucceed()
	steps := []int{3}
	if os.Getenv("E2E_LONG") != "" {
		steps = []int{1, 2, 3, 4, 5}
	}
	for _, step := range steps {
		m.killSetup("", step)
		check(fmt.Sprint("killed-", step))
	}
	t.Log(m.Start("the move", "su - pi -c 'sh /root/here/install.sh --k3s'").MustSucceed())
	check("moved")
	t.Log(want)
	m.Must("limpet get /registry/secrets/default/moved")
	m.checkClosed()
}

// TestK3sSetupIsKilledOnEtcd does the same to a move from k3s's own etcd, which needs limpet's ports, and to --undo.
func TestK3sSetupIsKilledOnEtcd(t *testing.T) {
	if os.Getenv("E2E_LONG") == "" {
		t.Skip("needs E2E_LONG=1")
	}
	t.Parallel()
	m := newK3sBoard(t)
	m.Write(k3sConfig, "cluster-init: true\n", 0o600)
	before := m.fillK3s()
	m.Start("install", installOnly).MustSucceed()
	for step := 2; step <= 5; step++ {
		m.killSetup("", step)
		m.setUpK3s("").MustSucceed()
		m.checkMoved(fmt.Sprint("killed at step ", step), before)
		m.killSetup("--undo", min(step, 3))
		m.setUpK3s("--undo").MustSucceed()
		checkObjects(t, "k3s's own etcd again", m.objects(ownStore), before)
	}
}

// TestK3sSetupOnTwoBoards begins without k3s, and adds a board by the printed line.
func TestK3sSetupOnTwoBoards(t *testing.T) {
	t.Parallel()
	_, all := newMachines(t, 2, k3sBinds(t)...)
	a, b := all[0], all[1]
	said := a.Start("the first board", "sh /root/here/install.sh --k3s").MustSucceed()
	checkSays(t, said, "Now install k3s", "without leader elections")
	a.installK3s(t)
	a.Must("systemctl start k3s")
	a.setUpK3s("--undo").MustFail("would begin empty")
	join := regexp.MustCompile(`sh install.sh --join .*`).FindString(said)
	said = b.Start("the second", "cd /root/here; "+join, "LIMPET_TOKEN="+a.Must("limpet token show")).MustSucceed()
	checkSays(t, said, "Run this on the others")
	b.installK3s(t)
	a.setUpK3s("").MustSucceed()
	for _, m := range all {
		m.Must("! grep leader-elect " + limpetYAML)
		m.checkClosed()
	}

	// A further server that still has its old datastore.
	b.Must("rm " + limpetYAML + " && limpet put " + systemNamespace + " uid && systemctl start k3s")
	b.setUpK3s("").MustFail("needs a limpet of one board")
	b.setUpK3s("--no-import").MustSucceed()
}

// TestK3sSetupWithOpenRC moves from kine and back.
func TestK3sSetupWithOpenRC(t *testing.T) {
	if os.Getenv("E2E_LONG") == "" {
		t.Skip("needs E2E_LONG=1")
	}
	t.Parallel()
	m := bootMachines(t, withOpenRC, hosts.New(t, 1).Hosts(), k3sBinds(t)...)[0]
	script, err := os.ReadFile(k3sStandIns + "k3s")
	if err != nil {
		t.Fatal(err)
	}
	withoutSystemd := strings.NewReplacer("systemd-notify", "true", "systemctl is-active k3s", "pgrep -f 'p infinity'")
	m.Write("/usr/local/bin/k3s", withoutSystemd.Replace(string(script)), 0o755)
	m.Write("/etc/init.d/k3s", "#!/sbin/openrc-run\nsupervisor=supervise-daemon\ncommand=/usr/local/bin/k3s\n"+
		"command_args=server\n", 0o755)
	m.Must("useradd pi && rc-update add k3s default && rc-service k3s start")
	m.writeObjects()
	before := m.objects(ownStore)
	m.Start("the move", "sh /root/here/install.sh --k3s").MustSucceed()
	m.checkMoved("SQLite", before)
	m.Must("test -e /etc/runlevels/default/limpet")
	m.setUpK3s("--undo").MustSucceed()
	checkObjects(t, "kine again", m.objects(ownStore), before)
}

// TestK3sSetupSurvivesTheCard types the two commands of the README, and restores on a new card, which must be closed.
func TestK3sSetupSurvivesTheCard(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	if err := os.Chmod(disk, 0o755); err != nil {
		t.Fatal(err)
	}
	_, all := newMachines(t, 2, k3sBinds(t, "--bind="+disk+":/mnt/nas")...)
	old, card := all[0], all[1]
	old.installK3s(t)
	before := old.fillK3s()
	const onTerminal = "echo yes | script -qec 'sh /root/here/install.sh --k3s' /dev/null"
	checkSays(t, old.Start("the move", onTerminal).MustSucceed(), "Type yes", "k3s runs on limpet")
	said := old.Start("the backup", "limpet backup enable "+backupFolder).MustSucceed()
	old.waitOutput("limpet doctor", "The cluster is healthy")
	old.Must("systemctl start limpet-backup-files.service")
	old.Poweroff()

	key := "LIMPET_RECOVERY_KEY=" + regexp.MustCompile(`AGE-SECRET-KEY-\w+`).FindString(said)
	card.Start("the restore", "sh /root/here/install.sh --restore-from "+backupFolder, key).MustSucceed()
	card.installK3s(t)
	card.Must("limpet del /registry/k3s && systemctl start k3s")
	card.checkMoved("the new card", before)
	checkSays(t, card.setUpK3s("").MustSucceed(), "nothing to do")
}
