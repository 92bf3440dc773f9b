//go:build linux

package install

import (
	"strings"
	"testing"

	"limpet/test/e2e/harness/proc"
)

const (
	installHere = "sh /root/here/install.sh"
	// installWitness needs an invite in /root/invite.
	installWitness = installHere + " --witness /root/invite"
	// withoutSetfcap runs a command as one that a machine without that capability has started.
	withoutSetfcap = "setpriv --bounding-set=-setfcap "
)

// newSystems returns machines with install.sh and the program in /root/here. options are for systemd-nspawn.
func newSystems(t *testing.T, count int, options ...string) []*Machine {
	t.Helper()
	options = append(options,
		bindReadOnly(t, proc.Binary(t, proc.Limpet), "/root/here/limpet"),
		bindReadOnly(t, repository+"/install.sh", "/root/here/install.sh"))
	_, all := newMachines(t, count, options...)
	return all
}

// TestDataDirIsLink moves /var/lib/limpet to another disk, and leaves a link.
func TestDataDirIsLink(t *testing.T) {
	t.Parallel()
	m := newSystems(t, 1)[0]
	m.Must("mkdir /opt/disk")
	m.mountAtEachBoot("/opt/disk", "/home/ssd")
	m.Must(installHere + " && etcdctl put before 1")
	if got := m.Unit("limpet", "PrivateUsers"); got != "yes" {
		t.Errorf("on a usual system, PrivateUsers is %q, want yes", got)
	}

	m.Must("systemctl stop limpet && mv /var/lib/limpet /home/ssd && ln -s /home/ssd/limpet /var/lib/limpet")
	m.Run("systemctl start limpet")
	m.waitDoctor("limpet doctor", 2, "[service-failed]", "step STATE_DIRECTORY", "by a link, run install.sh again")
	m.Must(installHere + " && etcdctl put after 2")
	reboot(m)
	m.waitValue("before", "1")

	m.Must("systemctl stop limpet && mv /var/lib/limpet.site /home/ssd && ln -s /home/ssd/limpet.site /var/lib")
	m.Must("limpet config set --restart && etcdctl put site 3")
	m.Must("limpet snapshot save /root/saved.db && etcdctl put site 4 && limpet restore /root/saved.db --yes")
	m.waitValue("site", "3")
	m.Must("test -L /var/lib/limpet && test -e /home/ssd/limpet/limpet.db")

	// Without its disk, the member must not begin empty, even if /etc/fstab does not list that disk.
	m.Must("systemctl stop limpet && umount /home/ssd && rm /etc/fstab && touch /home/ssd/other")
	m.Start("start", "systemctl start limpet").MustFail("limpet.service")
	m.Start("install.sh", installHere).MustFail("the member's data is not in /var/lib/limpet")
	m.Start("move", "limpet config set --restart --data-dir /srv/limpet").MustFail("cannot be moved")
	m.Must("test ! -e /home/ssd/limpet && mount --bind /opt/disk /home/ssd")

	// The link outlives an uninstallation, and the next user may have another ID.
	m.Must("systemctl restart limpet && limpet-uninstall.sh --force --delete-snapshots")
	m.Must(installHere + " --user-id 801 && test -e /home/ssd/limpet/limpet.db && etcdctl put after 2")

	m.Must(installHere + " --data-dir /srv/limpet")
	m.waitValue("after", "2")

	// A new installation creates the target of the link.
	m.Must("limpet-uninstall.sh --force --delete-snapshots && rm -r /home/ssd/*")
	m.Must("test -L /var/lib/limpet && " + installHere + " && test -e /home/ssd/limpet/limpet.db")
}

// TestWithoutUserNamespaces installs a member and a witness where PrivateUsers= fails. Without CAP_SETFCAP, Linux
// refuses to map root into a user namespace.
func TestWithoutUserNamespaces(t *testing.T) {
	t.Parallel()
	all := newSystems(t, 2, "--drop-capability=CAP_SETFCAP")
	m, nas := all[0], all[1]

	// The test's shell has all capabilities, so it gets the unit from before a change of the kernel.
	const reason, remedy = "Failed to set up user namespacing", "run install.sh again"
	checkSays(t, m.Start("install.sh", installHere).MustFail(reason), remedy)
	m.Must("systemctl start --no-block limpet") // the failed installation has stopped it
	m.waitDoctor("limpet doctor", 2, "[service-failed]", reason, remedy)

	m.Must(withoutSetfcap + installHere + " && etcdctl put a 1")
	m.waitDoctor(withoutSetfcap+"limpet doctor", 1, "The service limpet runs", "note [sandbox-reduced]")

	nas.Write("/root/invite", m.Must("limpet witness invite")+"\n", 0o600)
	nas.Must(withoutSetfcap + installWitness + " && systemctl is-active limpet-witness")
}

// TestPackageAdaptsToSystem installs the package on a machine without user namespaces, whose /var/lib/limpet is a link.
func TestPackageAdaptsToSystem(t *testing.T) {
	t.Parallel()
	n, all := newMachines(t, 1, "--drop-capability=CAP_SETFCAP")
	m := all[0]
	install, _, _, reconfigure := packageBlocks(t)
	m.useOnlyMirror()
	m.runGuideText(newMirror(t, n), strings.ReplaceAll(install, "sudo apt-get", withoutSetfcap+"apt-get"))
	m.Must("etcdctl put a 1")

	m.Must("systemctl stop limpet && mv /var/lib/limpet /srv && ln -s /srv/limpet /var/lib/limpet")
	m.Must(withoutSetfcap + reconfigure)
	m.waitValue("a", "1")
}

// TestOldSystemd imitates systemd 237, which does not know the group @system-service of system calls.
func TestOldSystemd(t *testing.T) {
	t.Parallel()
	m := newSystems(t, 1)[0]
	const oldVersion = "#!/bin/sh\n[ \"$1\" != --version ] || exec echo systemd 232\nexec /bin/systemctl \"$@\"\n"
	m.Write("/usr/local/bin/systemctl", oldVersion, 0o755)
	m.Start("install.sh", installHere).MustFail("systemd 237 or newer")
	m.Must("! id limpet && test ! -e /etc/limpet && test ! -e /usr/local/bin/limpet && rm /usr/local/bin/systemctl")

	m.Must("sed -i s/@system-service/@system-servicf/ $(find /usr/lib /lib/ -name 'libsystemd-shared*')")
	m.Must("systemctl daemon-reexec && ! systemd-analyze syscall-filter @system-service")
	m.Must(installHere + " --k3s --backup /mnt/backup" + noKey)
	m.Must("systemctl restart limpet limpet-backup-files && etcdctl put a 1 && limpet snapshot save /root/copy")
	m.Must("grep 'Seccomp:.2' /proc/" + m.pid("limpet") + "/status")
}

// TestReasonOfSystemd checks that install.sh and doctor say why systemd cannot start the program.
func TestReasonOfSystemd(t *testing.T) {
	t.Parallel()
	all := newSystems(t, 2)
	m, nas := all[0], all[1]
	for _, c := range []struct{ setting, reason, remedy string }{
		{"SystemCallFilter=\nSystemCallFilter=@unknown sync", "its process was killed", "SystemCallFilter="},
		{"ReadWritePaths=/missing", "/missing: No such file or directory", "mount namespaces"},
		{"WorkingDirectory=/missing", "step CHDIR", "systemctl edit"},
	} {
		m.Write(dropIn, "[Service]\n"+c.setting+"\n", 0o644)
		checkSays(t, m.Start("install.sh", installHere).MustFail(c.reason), c.remedy)
		m.checkOff("limpet")
		m.Run("systemctl start limpet")
		m.waitDoctor("limpet doctor", 2, c.reason, c.remedy)
		m.Must("systemctl stop limpet")
	}

	m.Must("rm " + dropIn + " && " + installHere)
	nas.Write("/root/invite", m.Must("limpet witness invite")+"\n", 0o600)
	nas.Write("/etc/systemd/system/limpet-witness.service.d/a.conf", "[Service]\nWorkingDirectory=/missing\n", 0o644)
	checkSays(t, nas.Start("install.sh", installWitness).MustFail("step CHDIR"), "systemctl edit")
}

// TestSettingsInMemory installs where /etc is an overlay in memory, and the data is on a disk, as on Kairos.
func TestSettingsInMemory(t *testing.T) {
	t.Parallel()
	m := newSystems(t, 1)[0]
	const overlay = `mkdir /run/upper /run/work
		mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc`
	m.Must(overlay)
	said := m.Start("install.sh", installHere+" --k3s").MustFail("would be lost at the next boot")
	checkSays(t, said, "/etc/limpet", "/etc/systemd/system", "/etc/passwd", "/etc/rancher/k3s")
	m.Must("! id limpet && test ! -e /etc/limpet && test ! -e /usr/local/bin/limpet")

	m.Must(forceMemory + " " + installHere)
	m.waitDoctor("limpet doctor", 1, "warning [unsafe-mount]: /etc/limpet/config.yaml")

	// What was installed before /etc came into memory is safe, but later changes are not.
	reboot(m)
	m.Must("rm -r /var/lib/limpet* && " + installHere)
	reboot(m)
	m.Must(overlay)
	m.waitDoctor("limpet doctor", 1, "The service limpet runs")
	m.Must("! limpet doctor | grep unsafe-mount")
	checkSays(t, m.Start("upgrade", installHere).MustSucceed(), "would be lost at the next boot")
	checkSays(t, m.Must("limpet config set --restart --max-txn-ops 200 2>&1"), "is lost at the next boot")
	m.waitDoctor("limpet doctor", 1, "warning [unsafe-mount]: /etc/limpet/config.yaml")
}

// TestClosedParent uses a disk below /media/pi, which only the user pi may enter.
func TestClosedParent(t *testing.T) {
	t.Parallel()
	m := newSystems(t, 1)[0]
	const remedy = "chmod o+x /media/pi"
	m.Must("mkdir -p /opt/disk /media/pi/usb && chmod 750 /media/pi && mount --bind /opt/disk /media/pi/usb")
	m.Start("install.sh", installHere+" --data-dir /media/pi/usb/data").MustFail(remedy)
	m.Must("limpet-uninstall.sh --force && " + installHere)
	m.Start("enable", "limpet backup enable /media/pi/usb/limpet --out /run/key").MustFail(remedy)
	m.Must(remedy + " && limpet backup enable /media/pi/usb/limpet --out /run/key")
}

// TestLocalName names a machine as mDNS does. The test's network has no name server.
func TestLocalName(t *testing.T) {
	t.Parallel()
	m := newSystems(t, 1)[0]
	checkSays(t, m.Start("install.sh", installHere+" --join board1.local", tokenOption).MustSucceed(), "mDNS")
	m.waitDoctor("limpet doctor", 2, "mDNS", "use the IP address")
	m.Start("status", "limpet status --endpoints http://board1.local:2379").MustFail("mDNS")
	m.Start("list", "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b "+
		"limpet backup list --from 's3://bucket/limpet?endpoint=http://nas.local:9000'").MustFail("mDNS")
}
