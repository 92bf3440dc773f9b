//go:build linux

package install

import (
	"strings"
	"testing"
)

// overwriteKey writes a value of 100 kB, which only adds history.
const overwriteKey = "head -c 100000 /dev/urandom | limpet etcdctl put large"

// troubles has scripts that cause a finding on a sole member. Each begins with the state that the row before has left.
var troubles = []struct{ id, script string }{
	{"service-disabled", "systemctl disable limpet"},
	{"data-dir-owner", "systemctl stop limpet && chown root /var/lib/limpet/limpet.db"},
	{"disk-not-mounted", "mv /var/lib/limpet /srv/disk && mkdir /var/lib/limpet && " +
		"echo /srv/disk /var/lib/limpet none bind >>/etc/fstab"},
	{"service-stopped", ""},
	{"member-hangs", "systemctl kill --signal STOP limpet"},
	{"restart-pending", "limpet config set --quota-backend-bytes 2000000"},
	{"near-quota", "for i in $(seq 17); do " + overwriteKey + "; done"},
	{"alarm-nospace", "while " + overwriteKey + "; do :; done"},
	{"token-rotation", "limpet token rotate"},
	{"not-started", "limpet etcdctl member add absent --learner --peer-urls https://127.0.0.1:2480"},
	{"data-older", "limpet config set --restart --backup " + backupFolder + ` --backup-interval 200ms
		systemctl stop limpet && cp -a /srv/disk /srv/older && systemctl start limpet && limpet put newer 1
		until limpet backup status | grep 'up to date'; do :; done
		systemctl stop limpet && rm -r /srv/disk/* && cp -a /srv/older/. /srv/disk && systemctl start limpet`},
	{"backup-unencrypted", ""},
	{"backup-lacks-files", "limpet config set --restart --backup-include /etc/hosts && " +
		"systemctl start limpet-backup-files && systemctl stop limpet-backup-files.timer"},
}

// endFinding waits for a finding, types its command with a destination for PLACE, and waits until the finding ends.
func (m *Machine) endFinding(id, destination string) {
	m.t.Helper()
	f := m.waitFinding(id)
	f.Command = strings.Replace(f.Command, "PLACE", destination, 1)
	m.typeRemedy(f)
	m.waitDiagnosis("the end of "+id, func(d diagnosis) bool { return !d.has(id) })
}

// TestRemedies ends each of the troubles with the command that doctor prints.
func TestRemedies(t *testing.T) {
	t.Parallel()
	m := newBoardsForK3s(t, 1)[0]
	m.typeLine("sh install.sh")
	for _, trouble := range troubles {
		m.Start(trouble.id, "set -e\n"+trouble.script).MustSucceed()
		m.endFinding(trouble.id, backupFolder)
	}
	m.waitValue("newer", "1")
	m.waitDiagnosis("healthy", func(d diagnosis) bool { return d.code == 0 })

	m.Must("systemctl stop limpet")
	screen, _ := m.tryTyping("limpet doctor")
	checkSays(t, screen, "[no-rights]")
	screen, _ = m.tryTyping(strings.Trim(printedLine(t, screen, "limpet doctor"), "`"))
	if strings.Contains(screen, "[no-rights]") || !strings.Contains(screen, "[service-stopped]") {
		t.Error("with sudo, doctor must report service-stopped, and not no-rights")
	}
}

// TestRemediesOfTwoMembers has the findings that need a second member. Its service may not write below /srv.
func TestRemediesOfTwoMembers(t *testing.T) {
	t.Parallel()
	all := newBoardsForK3s(t, 2, "--bind="+openTempDir(t)+":/srv/nas")
	a, b := all[0], all[1]
	b.typeLine(printedLine(t, a.typeLine("sh install.sh --bootstrap-expect 3"), joinText))
	a.waitDiagnosis("two founders", func(d diagnosis) bool { return d.find("no-cluster").Command != "" })
	a.endFinding("no-cluster", "")
	a.waitMembers(2)
	a.endFinding("no-backup", "/srv/nas/limpet")
	b.endFinding("backup-error", "")
	b.waitFinding("backup-current")
}
