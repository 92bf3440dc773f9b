//go:build linux

package install

import (
	"testing"

	"limpet/test/e2e/faults/hosts"
)

// startWithoutData starts the service, and returns the finding with which it waits.
func (m *Machine) startWithoutData(start string) doctorFinding {
	m.t.Helper()
	m.Must(start)
	m.waitDoctor("limpet doctor", 2, "[no-cluster]", "waiting for its data", "mount it", "limpet restore")
	m.waitDoctor("limpet status", 2, "waiting for its data", "limpet member found")
	m.Start("put", "limpet put early 1 --timeout 1s").MustFail("limpet")
	return m.waitFinding("no-cluster")
}

// TestSoleMemberLosesItsData takes each way out that the waiting member names.
func TestSoleMemberLosesItsData(t *testing.T) {
	t.Parallel()
	requirePrograms(t, "debootstrap", "systemd-nspawn", "nsenter", "unshare")
	for name, system := range map[string]struct {
		variant          debianVariant
		start, stop, log string
	}{
		"systemd": {withSystemd, "systemctl start --no-block limpet", "systemctl stop limpet", "journalctl -u limpet"},
		"OpenRC":  {withOpenRC, "rc-service limpet start", "rc-service limpet stop", "cat /var/log/limpet.log"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := hosts.New(t, 1)
			m, from := bootMachines(t, system.variant, n.Hosts())[0], newMirror(t, n)
			m.Install(from, "").MustSucceed()
			m.Must("limpet put a 1 && limpet snapshot save /root/saved.db && limpet put a 2")

			// The disk is mounted late. /etc/fstab does not list it.
			m.Must(system.stop + " && mv /var/lib/limpet /srv/disk")
			m.startWithoutData(system.start)
			checkSays(t, m.Must(system.log), "waiting: for its data", "limpet member found")
			m.Must("mount --bind /srv/disk /var/lib/limpet")
			m.waitValue("a", "2")

			// The data is lost, and is restored.
			m.Must(system.stop + " && umount /var/lib/limpet")
			m.startWithoutData(system.start)
			m.Start("uninstall", "limpet-uninstall.sh").MustFail("its disk may not be mounted")
			t.Log(m.Must("limpet restore /root/saved.db --yes 2>&1"))
			m.waitValue("a", "1")

			// The owner starts again.
			m.Must(system.stop + " && rm -r /var/lib/limpet")
			f := m.startWithoutData(system.start)
			m.Must(f.Command + " --yes")
			m.checkWrites("1")

			// Data that was erased on purpose is not waited for, wherever it was.
			m.Must("limpet config set --restart --data-dir /srv/limpet && " + system.stop)
			m.Must("rm -r /srv/limpet")
			m.Must("limpet member erase --yes --data-dir /srv/limpet && install -d -m 700 -o limpet /srv/limpet")
			m.Must(system.start)
			m.checkWrites("1")
			m.Must(system.stop + " && rm -r /srv/limpet/* /var/lib/limpet.site/cluster.json && " + system.start)
			m.checkWrites("1")

			m.Must("limpet-uninstall.sh --force")
			m.Install(from, "").MustSucceed()
			m.checkWrites("1")
		})
	}
}

// TestPackageLosesItsData has a member whose token is in its data directory. A purge ends the wait.
func TestPackageLosesItsData(t *testing.T) {
	t.Parallel()
	install, _, _, _ := packageBlocks(t)
	m, from := newMachineAndMirror(t)
	m.useOnlyMirror()
	m.runGuideText(from, install)
	m.checkWrites("1")

	m.Must("systemctl stop limpet && rm -r /var/lib/limpet")
	m.startWithoutData("systemctl start --no-block limpet")
	m.apt("purge -y limpet")
	m.apt("install -y limpet")
	m.checkWrites("1")
}

// TestSoleMemberRestoresItsBackup loses the data of a member for k3s, and then restores it by hand and by the setting.
func TestSoleMemberRestoresItsBackup(t *testing.T) {
	t.Parallel()
	const loseData, start = "systemctl stop limpet && rm -r /var/lib/limpet", "systemctl start --no-block limpet"
	m := newBoardsForK3s(t, 1)[0]
	m.typeLine("sh install.sh --k3s")
	key := recoveryKeyPattern.FindString(m.typeLine("sudo limpet backup enable " + backupFolder))
	m.Write("/etc/limpet/recovery-key", key, 0o600)
	m.Must("chown limpet /etc/limpet/recovery-key && limpet put a 1")
	m.waitOutput("limpet backup status", "up to date")

	m.Must(loseData)
	m.startWithoutData(start)
	t.Log(m.Must("limpet restore --recovery-key-file /etc/limpet/recovery-key --yes 2>&1"))
	m.waitValue("a", "1")

	m.Must("limpet config set --restart --restore-if-empty --recovery-key-file /etc/limpet/recovery-key")
	m.Must("limpet put a 2")
	m.waitOutput("limpet backup status", "up to date")
	m.Must(loseData + " && " + start)
	m.waitValue("a", "2")
}
