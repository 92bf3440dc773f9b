//go:build linux

package install

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// setUp is a way to install limpet, good or bad.
type setUp struct {
	name     string
	machines int
	build    func(*site)
	finding  string // doctor must warn with this ID; empty for a good set-up, which must get no warning
	isShort  bool   // the others need E2E_LONG
}

const forceMemory = "INSTALL_LIMPET_FORCE_MEMORY=true"

var setUps = []setUp{
	{name: "backup on a NAS", machines: 1, isShort: true, build: func(s *site) { s.alone(toNAS) }},
	{name: "backup enable", machines: 1, build: func(s *site) {
		s.alone("")
		s.first().Start("enable", "limpet backup enable --key-out /run/key "+backupFolder).MustSucceed()
		s.recoveryKey = s.first().Read("/run/key")
	}},
	{name: "data moved", machines: 1, build: func(s *site) {
		s.alone(toNAS)
		s.first().Install(s.from, "--data-dir /srv/ssd/limpet").MustSucceed()
	}},
	{name: "three boards", machines: 3, build: func(s *site) { s.installThree() }},
	{name: "two boards and a witness", machines: 3, build: func(s *site) { s.withWitness(s.boards[2], "") }},

	{name: "no backup", machines: 1, finding: "no-backup", build: func(s *site) { s.alone("") }},
	{name: "service disabled", machines: 1, finding: "service-disabled", build: func(s *site) {
		s.alone(toNAS, "INSTALL_LIMPET_SKIP_ENABLE=true")
	}},
	{name: "data on tmpfs", machines: 1, finding: "unsafe-mount", build: func(s *site) {
		s.first().Must("mount -t tmpfs none /srv")
		s.alone(toNAS+" --data-dir /srv/limpet", forceMemory)
	}},
	{name: "log on tmpfs", machines: 1, finding: "unsafe-mount", build: func(s *site) {
		s.first().Must("mount -t tmpfs none /srv")
		s.alone(toNAS+" --wal-dir /srv/log", forceMemory)
	}},
	{name: "root made read-only", machines: 1, finding: "unsafe-mount", isShort: true, build: func(s *site) {
		s.alone(toNAS)
		s.first().Write(readOnlyRootFile, "", 0o644)
		reboot(s.first())
	}},
	{name: "backup on the card", machines: 1, finding: "backup-on-data-disk", build: func(s *site) {
		s.first().Must("mkdir /var/backups/limpet")
		s.alone("--backup /var/backups/limpet" + noKey)
	}},
	{name: "backup on a bind mount of the card", machines: 1, finding: "backup-on-data-disk", build: func(s *site) {
		s.first().mountAtEachBoot("/var/backups", "/mnt/usb")
		s.first().Must("mkdir /mnt/usb/limpet")
		s.alone("--backup /mnt/usb/limpet" + noKey)
	}},
	{name: "backup on tmpfs", machines: 1, finding: "backup-in-memory", build: func(s *site) {
		s.first().Must("mount -t tmpfs none /mnt/nas")
		s.alone(toNAS)
	}},
	{name: "NAS unmounted", machines: 1, finding: "backup-", build: func(s *site) {
		s.alone(toNAS)
		s.write()
		s.first().Must("umount /mnt/nas")
	}},
	{name: "NAS emptied", machines: 1, finding: "backup-", build: func(s *site) {
		s.alone(toNAS)
		s.write()
		s.first().Must("rm -r " + backupFolder + "/*")
	}},
	{name: "included path mistyped", machines: 1, finding: "backup-", build: func(s *site) {
		flags, key := s.first().prepareBackup(s.t)
		s.recoveryKey = key
		s.alone(strings.Replace(flags, includedFile, includedFile+"s", 1))
	}},
	{name: "snapshots planned but none taken", machines: 1, finding: "no-backup", build: func(s *site) {
		s.alone("--snapshot-dir /mnt/nas/snapshots --snapshot-schedule '0 0 29 2 *'")
	}},
	{name: "old image of the card", machines: 1, finding: "data-older", build: func(s *site) {
		s.alone(toNAS)
		s.first().Must("systemctl stop limpet && cp -a /var/lib/limpet /root/old && systemctl start limpet")
		s.write()
		s.first().Must("systemctl stop limpet && rm -r /var/lib/limpet && mv /root/old /var/lib/limpet")
		s.first().Must("systemctl start limpet")
	}},
	{name: "two boards", machines: 2, finding: "next-loss", build: func(s *site) {
		s.install(s.boards, "--bootstrap-expect 2")
	}},
	{name: "two of three votes on one machine", machines: 2, finding: "next-loss", build: func(s *site) {
		s.install(s.boards, "--bootstrap-expect 2")
		own := s.boards[1]
		flags := strings.ReplaceAll(otherPorts, "http://127.0.0.1:3380", "https://"+own.Addr(3380)) +
			" --gossip-address " + own.Addr(3382) + " --name second --join " + s.first().Addr(2382)
		s.boards[1].Install(s.from, flags, tokenOption, "INSTALL_LIMPET_NAME=b").MustSucceed()
		s.first().waitMembers(3)
	}},
	{name: "witness on tmpfs", machines: 3, finding: "unsafe-mount", build: func(s *site) {
		s.boards[2].Must("mount -t tmpfs none /srv")
		s.withWitness(s.boards[2], "--data-dir /srv/witness", forceMemory)
	}},
	{name: "witness read-only", machines: 3, finding: "disk-error", build: func(s *site) {
		w := s.boards[2]
		s.withWitness(w, "")
		s.first().waitDoctor("limpet doctor", 0, "is healthy")
		const folder = " /var/lib/limpet-witness"
		w.Must("nsenter -m -t " + w.pid("limpet-witness") + " mount -r --bind" + folder + folder)
	}},
}

// TestHealthyMeansSafe asks doctor about each set-up. Whenever it says "healthy", the disasters follow at once, and
// the data must be there after each of them.
func TestHealthyMeansSafe(t *testing.T) {
	t.Parallel()
	for _, u := range setUps {
		if !u.isShort && os.Getenv("E2E_LONG") == "" {
			continue
		}
		t.Run(u.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, u)
			if !s.isHealthy(u.finding) {
				return
			}
			if len(s.boards) == 1 {
				s.loseOnlyCard() // first, since a reboot would complete the backup
				s.rebootAll()
				return
			}
			s.loseEachMachine()
			s.rebootAll()
			s.loseOneCard()
		})
	}
}

// isHealthy waits until doctor says "healthy", or warns with the finding. A bad set-up must never be healthy.
func (s *site) isHealthy(finding string) (isHealthy bool) {
	s.t.Helper()
	s.first().Eventually("doctor's verdict", func() error {
		got := s.first().Run("limpet doctor")
		isHealthy = got.Code == 0
		if isHealthy && finding != "" {
			s.t.Fatalf("want the finding %s, got:\n%s", finding, got.Stdout)
		}
		if isHealthy || finding != "" && strings.Contains(got.Stdout, " ["+finding) {
			s.t.Log(got.Stdout)
			return nil
		}
		return fmt.Errorf("%s%s", got.Stdout, got.Stderr)
	})
	return isHealthy
}
