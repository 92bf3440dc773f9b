//go:build linux

package install

import "testing"

// TestPurgeOfMovedData purges a package whose data is on another disk, and whose raft log is on a third one.
func TestPurgeOfMovedData(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	install, _, purge, _ := packageBlocks(t)
	m, from := newMachineAndMirror(t)
	m.useOnlyMirror()
	const data = "/srv/ssd/limpet"
	writeSettings := func() {
		m.Write("/etc/limpet/config.yaml", "data-dir: "+data+"\nwal-dir: /srv/wal\n", 0o644)
	}
	m.Must("mkdir /disk /srv/ssd && mount --bind /disk /srv/ssd && useradd --system limpet && " +
		"install -d -o limpet -m 700 /srv/wal " + data)
	writeSettings()
	m.runGuideText(from, install)
	m.Must("limpet put a 1")

	m.apt("remove -y limpet")
	checkSays(t, m.apt("purge -y limpet"), "data of limpet is kept in "+data, "log of limpet is kept in /srv/wal/raft-")

	writeSettings()
	m.apt("install -y limpet")
	m.waitValue("a", "1")
	m.Must("systemctl stop limpet && umount /srv/ssd")
	checkSays(t, m.runGuideText(from, purge), "Found no data of limpet in "+data)

	m.Must("mount --bind /disk /srv/ssd")
	writeSettings()
	m.apt("install -y limpet")
	m.waitValue("a", "1")
	checkSays(t, m.runGuideText(from, purge), "log of limpet is kept in /srv/wal/raft-")
	if got := m.Must("find /disk /var/lib -maxdepth 1 -name 'limpet*'"); got != "" {
		t.Errorf("the purge has left %s", got)
	}
}

// TestUninstallOfMovedData uninstalls a member and a witness whose data was moved after their scripts were written.
func TestUninstallOfMovedData(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newSystems(t, 1)[0]
	m.Must(installHere + " && limpet witness invite >/root/invite && systemctl stop limpet")
	m.Must("mkdir /disk /srv/ssd && mount --bind /disk /srv/ssd && mv /var/lib/limpet /srv/ssd && umount /srv/ssd")
	m.Must("sed -i s,/var/lib,/srv/ssd, /etc/limpet/config.yaml")
	m.Start("uninstall", "limpet-uninstall.sh").MustFail("found no data in /srv/ssd/limpet")
	checkSays(t, m.Must("mount --bind /disk /srv/ssd && limpet-uninstall.sh --force"), "the data in /srv/ssd/limpet")

	m.Must(installWitness + " && systemctl stop limpet-witness && cp -a /var/lib/limpet-witness /srv/ssd")
	m.Must("sed -i s,/var/lib,/srv/ssd, /etc/limpet-witness/witness.env")
	checkSays(t, m.Must("limpet-witness-uninstall.sh"), "older copy of the data in /var/lib/limpet-witness")
	if got := m.Must("ls -A /disk"); got != "" {
		t.Errorf("the disk still has %s", got)
	}
}
