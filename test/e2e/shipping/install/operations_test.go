//go:build linux

package install

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"limpet/test/e2e/commands/guide"
)

// The tests in this file type the pages on tasks as a user with sudo. A new board or card is a Debian that has never
// had limpet.

func TestUpgradeSlowAndFull(t *testing.T) {
	t.Parallel()
	r := newReader(t, 3, 0)
	r.installThree()
	r.from.SetStable(newer)
	r.follow("upgrade.md")
	for _, m := range r.boards {
		m.checkRunning("limpet", newer)
	}
	r.follow("slow.md")
	r.follow("memory.md")
	r.follow("disk-full.md")
}

func TestOperations(t *testing.T) {
	t.Parallel()
	r := newReader(t, 3, 1)
	r.installThree()
	r.swap(1)
	r.follow("failed-node.md", "", "Replace a node")
	r.boards[1].waitValue("before", "the disaster")
	r.follow("failed-node.md", "Recover from a lost quorum")
	r.follow("operations.md")
}

func TestSnapshots(t *testing.T) {
	t.Parallel()
	r := newReader(t, 3, 0)
	r.installThree()
	r.follow("snapshots.md", "Take a snapshot yourself")
	r.follow("restore.md", "Go back to an earlier state")
	r.follow("restore.md", "Restore on three nodes at once")
}

// TestBoardDiedBesideWitness replaces one of two boards that share a folder for their backup, and restores both.
func TestBoardDiedBesideWitness(t *testing.T) {
	t.Parallel()
	r := newReader(t, 3, 1)
	first, witness := r.boards[0], r.boards[2]
	backup, _ := first.prepareBackup(t)
	first.Must("install -d -o 800 -m 700 " + backupFolder)
	r.boards[1].Must(mountNAS)
	r.install(r.boards[:2], "--bootstrap-expect 2 --expect-witness "+backup)
	witness.Write("/root/invite", first.Must("limpet witness invite")+"\n", 0o600)
	witness.Install(r.from, "--witness /root/invite").MustSucceed()

	r.swap(1)
	r.boards[1].Must(mountNAS)
	r.follow("failed-node.md", "", "Replace a node")
	checkSays(t, r.boards[1].Must("id -u limpet"), "800")

	first.Must("limpet snapshot save --dir /var/lib/limpet/snapshots")
	witness.Must("systemctl stop limpet-witness")
	r.boards = r.boards[:2]
	r.follow("restore.md", "Go back to an earlier state")
	witness.Must("rm -r /var/lib/limpet-witness/* && systemctl start limpet-witness")
	first.waitOutput("limpet doctor || true", "tolerates the loss of any one")
}

// TestOnlyBoard reverts keys on a sole board, and then loses its card.
func TestOnlyBoard(t *testing.T) {
	t.Parallel()
	r := newReader(t, 1, 1)
	old := r.boards[0]
	backup, key := old.prepareBackup(t)
	old.Install(r.from, backup).MustSucceed()
	old.waitBackedUp("")
	r.follow("revert.md")
	old.Must("limpet etcdctl put before 'the disaster'")
	old.waitBackedUp("")
	r.restoreInPlace(key)

	r.swap(0)
	card := r.boards[0]
	card.Must(mountNAS)
	card.Write(userHome+"/recovery-key", key, 0o644)
	r.follow("failed-node.md", "All nodes are lost")
	card.waitValue("before", "the disaster")
	checkSays(t, card.Read(includedFile), "secret of k3s")
}

// restoreInPlace takes a sole board back, whose data directory is a mount point, while a stand-in for k3s runs.
func (r *reader) restoreInPlace(key string) {
	m := r.boards[0]
	m.Write("/root/key", key, 0o600)
	m.Write("/etc/systemd/system/k3s.service", "[Service]\nExecStart=/bin/sleep infinity\n", 0o644)
	m.Must("mount --bind /var/lib/limpet /var/lib/limpet && systemctl daemon-reload && systemctl start k3s")
	const (
		restore = "limpet restore --recovery-key-file /root/key"
		k3sPID  = "systemctl is-active k3s && systemctl show -p MainPID k3s"
		state   = k3sPID + " limpet; find /var/lib/limpet* -maxdepth 1 -type d"
	)
	rev := m.Must("limpet etcdctl get before -w fields | sed -n 's/^.ModRevision. : //p'")
	m.Must("limpet snapshot save --dir /var/lib/limpet/snapshots && limpet put before mistake")
	before, k3s := m.Must(state), m.Must(k3sPID)
	for command, want := range map[string]string{
		restore + " </dev/null":                             "needs --data-dir, or --yes",
		restore + " --yes --data-dir /var/lib/limpet":       "there is a member",
		restore + " --yes --revision 999":                   "it has",
		restore + " --yes /etc/passwd":                      "damaged",
		"limpet restore --yes":                              "recovery",
		"su pi -c 'limpet restore --yes'":                   "sudo",
		"echo no | script -qec '" + restore + "' /dev/null": "nothing was changed",
	} {
		m.Start("a refused restore", command).MustFail(want)
	}
	if after := m.Must(state); after != before {
		r.t.Errorf("refused restores have changed\n%s\nto\n%s", before, after)
	}
	agree := fmt.Sprintf("echo yes | script -qec '%s --revision %s' /dev/null", restore, strings.TrimSpace(rev))
	r.t.Log(m.Start("a restore", agree).MustSucceed())
	m.waitValue("before", "the disaster")
	if m.Must(k3sPID) == k3s {
		r.t.Error("k3s was not restarted")
	}
	m.Must("limpet put after restore")
	m.waitBackedUp("")
}

// TestRestoreComparesWithBoard restores a backup that is behind the board, and has a file that the board lacks. Then
// the place has only the backup of another cluster.
func TestRestoreComparesWithBoard(t *testing.T) {
	t.Parallel()
	r := newReader(t, 1, 0)
	m := r.boards[0]
	m.mountAtEachBoot("/run/nas", "/mnt/nas")
	m.Install(r.from, "").MustSucceed()
	m.Must("mkdir /etc/app && echo a >/etc/app/kept && echo b >/etc/app/lost")
	m.Start("enable", "limpet backup enable --out /run/key --backup-include /etc/app "+backupFolder).MustSucceed()
	m.Must("cp -a " + backupFolder + " /root/behind && rm /etc/app/lost && limpet put a 1 && limpet put a 2")

	const restore = "limpet restore -y --recovery-key-file /run/key"
	said := m.Start("an old backup", restore+" /root/behind").MustSucceed()
	checkSays(t, said, "drops the last 2 revisions", "--files PATHS:\n  /etc/app/lost\n")

	m.Must("systemctl stop limpet && cd " + backupFolder + " && rm -r cluster-* && cp -a /root/behind/* .")
	m.Start("another cluster", restore).MustFail("backups of other clusters")
	m.Start("a named place", restore+" "+backupFolder).MustSucceed()
}

// reader is a user with sudo who follows a page.
type reader struct {
	t      *testing.T
	from   *Mirror
	boards []*Machine // board1, board2 and so on
	spares []*Machine
}

func newReader(t *testing.T, boards, spares int) *reader {
	t.Helper()
	all, from := newMachinesWithNAS(t, boards+spares)
	r := &reader{t: t, from: from, boards: all[:boards], spares: all[boards:]}
	for i := range r.boards {
		r.prepare(i)
	}
	return r
}

// prepare gives a board its host name, the addresses of all boards, the user and install.sh.
func (r *reader) prepare(index int) {
	r.t.Helper()
	m := r.boards[index]
	m.Must(fmt.Sprintf("hostname board%d && hostname >/etc/hostname", index+1))
	for i, other := range r.boards {
		m.Must(fmt.Sprintf("echo %s board%d >>/etc/hosts", other.IP(), i+1))
	}
	m.addSudoUser()
	m.AsUser(r.from, "curl -sSfLO https://example.org/install.sh").MustSucceed()
}

// install makes one cluster of the boards, and writes the key "before".
func (r *reader) install(boards []*Machine, flags string) {
	r.t.Helper()
	var runs []*Script
	for _, m := range boards {
		runs = append(runs, m.Install(r.from, flags, tokenOption))
	}
	for _, run := range runs {
		run.MustSucceed()
	}
	boards[0].waitMembers(len(boards))
	boards[0].waitOutput("limpet etcdctl put before 'the disaster'", "OK")
}

func (r *reader) installThree() { r.install(r.boards, "--bootstrap-expect 3") }

// swap kills a board, and puts a spare machine with another address in its place.
func (r *reader) swap(index int) {
	r.t.Helper()
	r.boards[index].Must("systemctl kill --signal KILL limpet")
	r.boards[index].Poweroff()
	r.boards[index], r.spares = r.spares[0], r.spares[1:]
	r.prepare(index)
}

// follow types the commands in these sections of a page, or in all of them. The section "" is the page's beginning.
func (r *reader) follow(page string, sections ...string) {
	r.t.Helper()
	blocks, err := guide.Blocks(filepath.Join(docs, page), sections...)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, b := range blocks {
		if b.Language != "sh" || b.Run == "shown" {
			continue
		}
		for i, m := range r.boards {
			if b.Where == "boards" || b.Where == fmt.Sprint("board", i+1) {
				r.typeBlock(m, b)
			}
		}
	}
}

// typeBlock runs a block on one board. Hidden blocks run as root.
func (r *reader) typeBlock(m *Machine, b guide.Block) {
	r.t.Helper()
	steps, err := b.Steps()
	if err != nil {
		r.t.Fatal(err)
	}
	pasted := strings.NewReplacer("LIMPET_TOKEN=TOKEN", tokenOption)
	for _, s := range steps {
		if s.Command == "LIMPET_TOKEN=… sh install.sh …" { // the page says which command prints it
			s.Command = printedLine(r.t, r.boards[0].Must("limpet member add-node"), "install.sh")
		}
		if !b.Hidden {
			m.Write("/run/typed", pasted.Replace(s.Command), 0o644)
			s.Command = "su - pi -c 'sh /run/typed'"
		}
		m.runStep(b.File, s)
	}
}

// runStep runs a step of a guide. The step must give the expected result; if it has Waits, it is repeated
// until it does.
func (m *Machine) runStep(where string, s guide.Step) {
	m.t.Helper()
	m.Eventually(fmt.Sprintf("%s:%d, on %s", where, s.Line, m.Name()), func() error {
		output, code := m.tryStep(s)
		wrong := s.Check(output, code)
		if wrong == "" {
			m.t.Logf("%s:%d, on %s:\n%s", where, s.Line, m.Name(), output)
			return nil
		}
		err := fmt.Errorf("$ %s\n%s%s", s.Command, output, wrong)
		if len(s.Waits) == 0 {
			m.t.Fatalf("%s:%d, on %s:\n%v", where, s.Line, m.Name(), err)
		}
		return err
	})
}

// tryStep runs a step once. A step that is not repeated, such as install.sh, may take longer than Run allows.
func (m *Machine) tryStep(s guide.Step) (output string, code int) {
	m.t.Helper()
	if len(s.Waits) > 0 {
		got := m.Run(s.Command)
		return got.Stdout + got.Stderr, got.Code
	}
	run := m.Start("a guide", s.Command)
	code = run.ExitCode()
	return run.Log.Text(), code
}
