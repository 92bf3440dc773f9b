//go:build linux

package install

import (
	"os"
	"testing"
)

const (
	noKey = " --backup-public-key none"
	toNAS = "--backup " + backupFolder + " --backup-interval 200ms" + noKey
)

// site has the machines of a setUp, and the disasters that can strike them.
type site struct {
	*reader
	recoveryKey string   // empty without encryption
	witness     *Machine // one of the boards, or nil
	isWritten   bool
}

func newSite(t *testing.T, u setUp) *site {
	t.Helper()
	spares := 0
	if u.finding == "" {
		spares = 1
	}
	s := &site{reader: newReader(t, u.machines, spares)}
	s.first().mountAtEachBoot("/run/nas", "/mnt/nas")
	u.build(s)
	if !s.isWritten {
		s.write()
	}
	return s
}

// openTempDir returns a folder that each user of a machine can enter.
func openTempDir(t *testing.T) string {
	t.Helper()
	folder := t.TempDir()
	if err := os.Chmod(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	return folder
}

func (m *Machine) mountAtEachBoot(source, target string) {
	m.t.Helper()
	m.Must("mkdir -p " + target + " && echo " + source + " " + target + " none bind >>/etc/fstab && mount " + target)
}

func (s *site) first() *Machine { return s.boards[0] }

// alone installs the only board, and writes the key "before".
func (s *site) alone(flags string, env ...string) {
	s.t.Helper()
	s.first().Install(s.from, flags, env...).MustSucceed()
	s.first().waitOutput("systemctl start limpet && etcdctl put before 'the disaster'", "OK")
}

// withWitness installs two boards, and a witness with these flags and variables.
func (s *site) withWitness(witness *Machine, flags string, env ...string) {
	s.t.Helper()
	s.witness = witness
	s.install(s.boards[:2], "--bootstrap-expect 2 --expect-witness")
	witness.Write("/root/invite", s.first().Must("limpet witness invite")+"\n", 0o600)
	witness.Install(s.from, "--witness /root/invite "+flags, env...).MustSucceed()
}

// write writes the last key. A backup gets its interval to ship that key.
func (s *site) write() {
	s.t.Helper()
	s.isWritten = true
	s.first().waitOutput("etcdctl put last key", "OK")
	if s.first().Run("grep ^backup: /etc/limpet/config.yaml").Code == 0 {
		s.first().waitOutput("limpet backup status || true", "up to date")
	}
}

// checkServes checks that each member, except that on the lost machine, has the data and can write.
func (s *site) checkServes(lost *Machine) {
	s.t.Helper()
	for _, m := range s.boards {
		if m != lost && m != s.witness {
			m.waitValue("before", "the disaster")
			m.waitValue("last", "key")
			m.waitOutput("etcdctl put after 'the disaster'", "OK")
		}
	}
}

func (s *site) rebootAll() {
	s.t.Helper()
	reboot(s.boards...)
	s.checkServes(nil)
	s.isHealthy("")
}

// loseEachMachine silences one machine after the other.
func (s *site) loseEachMachine() {
	s.t.Helper()
	for _, m := range s.boards {
		m.Firewall(`table inet dead {
			chain in { type filter hook input priority 0; policy drop; }
			chain out { type filter hook output priority 0; policy drop; }
		}`)
		s.checkServes(m)
		m.Firewall("delete table inet dead")
		s.isHealthy("")
	}
}

func (s *site) loseOneCard() {
	s.t.Helper()
	s.swap(1)
	s.follow("failed-node.md", "Replace a node")
	s.checkServes(nil)
}

func (s *site) loseOnlyCard() {
	s.t.Helper()
	s.swap(0)
	s.first().mountAtEachBoot("/run/nas", "/mnt/nas")
	if s.recoveryKey == "" {
		s.first().AsUser(s.from, "sh install.sh --restore-from "+backupFolder).MustSucceed()
	} else {
		s.first().Write(userHome+"/recovery-key", s.recoveryKey, 0o644)
		s.follow("failed-node.md", "All nodes are lost")
	}
	s.checkServes(nil)
}
