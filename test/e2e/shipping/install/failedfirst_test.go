//go:build linux

package install

import (
	"strings"
	"testing"

	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
)

const (
	// onlyForRoot passes the test of the ports, but the service may not listen there.
	onlyForRoot = " --listen-client-urls http://127.0.0.1:80"
	forLater    = "INSTALL_LIMPET_SKIP_START=true INSTALL_LIMPET_SKIP_ENABLE=true "
	portIsTaken = "another program listens on "
)

// checkOff checks that a service neither runs nor starts at boot.
func (m *Machine) checkOff(service string) {
	m.t.Helper()
	got := m.Run("find /etc -path '*.wants/" + service + ".service' -o -path '/etc/runlevels/*/" + service + "'; " +
		"systemctl is-active " + service + " | grep '^activ'; rc-service " + service + " status | grep started")
	if got.Stdout != "" {
		m.t.Errorf("%s on %s is not off: %s", service, m.Name(), got.Stdout)
	}
}

// occupy makes another program listen on a TCP port of 127.0.0.1, until free is called.
func (m *Machine) occupy(port string) (free func()) {
	m.t.Helper()
	pid := m.Must(`perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:` + port +
		`", Listen => 1, ReuseAddr => 1) or die; if ($pid = fork) { print $pid; exit }
		close STDOUT; close STDERR; sleep'`)
	return func() {
		m.Must("kill " + pid)
		m.waitOutput("grep -qs perl /proc/"+pid+"/cmdline || echo gone", "gone")
	}
}

// TestBesideEtcd tries each way to install limpet on a machine whose etcd has the ports.
func TestBesideEtcd(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newSystems(t, 1, bindReadOnly(t, proc.Binary(t, proc.Etcd), "/usr/local/sbin/etcd"))[0]
	m.Write("/etc/systemd/system/etcd.service", "[Unit]\nAfter=limpet.service\n[Service]\nType=notify\n"+
		"ExecStart=/usr/local/sbin/etcd --data-dir /var/lib/etcd\n[Install]\nWantedBy=multi-user.target\n", 0o644)
	const etcdctl = "/root/here/limpet etcdctl --endpoints http://127.0.0.1:2379 "
	m.Must("systemctl enable --now etcd && " + etcdctl + "put owner etcd")

	const both = portIsTaken + "127.0.0.1:2379 (--listen-client-urls), 0.0.0.0:2380 (--listen-peer-urls)"
	m.checkRefusals(map[string]string{
		"": both, "--dry-run": both, "--image": both, "--k3s": both, "--bootstrap-expect 3": both,
		"--listen-client-urls http://127.0.0.1:3379": portIsTaken + "0.0.0.0:2380",
	})
	m.checkRefusals(map[string]string{"": both}, "INSTALL_LIMPET_SKIP_START=true")
	free := m.occupy("3382")
	m.checkRefusals(map[string]string{
		otherPorts + " --gossip-address 127.0.0.1:3382":             "(--gossip-address)",
		otherPorts + " --listen-metrics-urls http://127.0.0.1:3382": "(--listen-metrics-urls)",
	})
	free()

	m.Must(forLater + installHere)
	m.checkRefusals(map[string]string{"": both})
	reboot(m)
	m.checkOff("limpet")
	m.waitOutput(etcdctl+"get owner", "etcd")

	m.Must("systemctl disable --now etcd && " + installHere + " && limpet put owner limpet")
}

// TestFailedFirstInstallation fails after the test of the ports, as a member and as a witness.
func TestFailedFirstInstallation(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	requirePrograms(t, "debootstrap", "systemd-nspawn", "nsenter", "unshare")
	for name, variant := range map[string]debianVariant{"systemd": withSystemd, "OpenRC": withOpenRC} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := bootMachines(t, variant, hosts.New(t, 1).Hosts(),
				bindReadOnly(t, proc.Binary(t, proc.Limpet), "/root/here/limpet"),
				bindReadOnly(t, repository+"/install.sh", "/root/here/install.sh"))[0]
			for range 2 {
				m.Start("install.sh", installHere+onlyForRoot).MustFail("does not start at boot")
				m.checkOff("limpet")
			}
			checkSays(t, m.Must(installHere+" --listen-client-urls http://127.0.0.1:2379"), "next node", "Next steps")

			// A failure of an installed member leaves it enabled.
			m.Must("limpet witness invite >/root/invite && limpet-killall.sh")
			m.Start("install.sh", installHere+onlyForRoot).MustFail("run limpet doctor")
			m.Must("find /etc -name 'limpet*' -type l | grep . && limpet-uninstall.sh --force")

			free := m.occupy("2391")
			m.checkRefusals(map[string]string{"--witness /root/invite": portIsTaken + "127.0.0.1:2391"})
			free()
			m.Start("install.sh", installWitness+" --listen-peer-address :80").MustFail("does not start at boot")
			m.checkOff(witnessService)
			checkSays(t, m.Must(installWitness+" --listen-peer-address="), "To see whether it is still waiting")
		})
	}
}

func TestFailedFirstInstallationOnOpenWrt(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m, from := newMachineAndMirror(t)
	m.writeUnreachableInvite()
	r := newRouter(m)
	m.Must("cp /root/here/invite /router/root/ && mount --bind /srv/usb /router/mnt/usb")
	install := strings.TrimSpace(strings.ReplaceAll(blockTexts(t, "witness.md")[0], "https://example.org", from.URL))

	free := m.occupy("2391")
	r.shell(install).MustFail(portIsTaken)
	free()
	r.shell(install + " --listen-peer-address :80").MustFail("does not start at boot")
	if got := m.Must("find /router/etc/rc.d -name '*limpet*'"); got != "" {
		t.Errorf("the service is enabled: %s", got)
	}
	r.shell(install + " --listen-peer-address=").MustSucceed()
	m.Must("test -L /router/etc/rc.d/S95limpet-witness")
}

// TestFailedFirstPackage types both remedies that the .deb prints.
func TestFailedFirstPackage(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	install, _, _, _ := packageBlocks(t)
	source, _, _ := strings.Cut(install, "sudo apt-get install")
	m, from := newMachineAndMirror(t)
	m.useOnlyMirror()
	m.runGuideText(from, source)
	const apt = "DEBIAN_FRONTEND=noninteractive apt-get install -y limpet </dev/null"

	free := m.occupy("2379")
	said := m.Start("apt", apt).MustFail(portIsTaken + "127.0.0.1:2379")
	m.checkOff("limpet")
	m.Must(printedCommand(t, said, "INSTALL_LIMPET_SKIP_START.* limpet"))
	m.Must("dpkg-reconfigure limpet")
	m.checkOff("limpet")
	m.apt("purge -y limpet")
	free()

	m.Write(dropIn, "[Service]\nWorkingDirectory=/missing\n", 0o644)
	said = m.Start("apt", apt).MustFail("CHDIR")
	m.checkOff("limpet")
	m.Must("rm " + dropIn + " && " + printedCommand(t, said, "dpkg --configure limpet"))
	m.checkRunning("limpet", newer)
	m.checkRefusesNobody()

	// An installation after a removal enables the service, too.
	m.apt("remove -y limpet")
	m.occupy("2380")
	m.Start("apt", apt).MustFail(portIsTaken + "0.0.0.0:2380")
	m.checkOff("limpet")
}
