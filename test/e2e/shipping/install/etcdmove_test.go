//go:build linux

package install

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"limpet/test/e2e/commands/guide"
	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
)

const (
	etcdMovePage = "etcd-move.md"
	etcdMoveHome = "/root/here/" // where the reader types
)

// The sections of the page that have commands.
const (
	installSection = "1. Install limpet"
	shrinkSection  = "2. Shrink etcd"
	switchSection  = "3. Switch board1"
	growSection    = "4. Start the other members"
	backSection    = "Go back"
)

// The page has some blocks twice. These patterns match the blocks for only one kind of etcd.
var (
	kubeadmBlock = regexp.MustCompile(`/etc/kubernetes/`)
	serviceBlock = regexp.MustCompile(`/etc/etcd|systemctl [a-z -]+ etcd\b`)
)

// etcdSite is three machines with a running etcd, and its clients.
type etcdSite struct {
	t       *testing.T
	network *hosts.Net
	nodes   []*Machine
	skipped *regexp.Regexp // the blocks for the other kind of etcd
	clients []*ledger

	afterBlock func(guide.Block) // may be nil
}

// TestEtcdMove types docs/etcd-move.md on the way to limpet and back, while clients write and watch.
func TestEtcdMove(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	t.Run("service", func(t *testing.T) { newServiceSite(t, proc.Etcd, proc.Etcdutl).moveThereAndBack() })
	t.Run("kubeadm", func(t *testing.T) { newKubeadmSite(t).moveThereAndBack() })

	// etcdctl 3.5 contains the restore of etcdutl.
	t.Run("etcd35", func(t *testing.T) { newServiceSite(t, proc.Etcd35, proc.Etcdctl35).moveThereAndBack() })
}

// TestEtcdMoveWithReboots is like TestEtcdMove, and reboots all nodes after each block of commands.
func TestEtcdMoveWithReboots(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	move := func(s *etcdSite) {
		s.afterBlock = s.rebootAll
		s.moveThereAndBack()
	}
	t.Run("service", func(t *testing.T) { move(newServiceSite(t, proc.Etcd, proc.Etcdutl)) })
	t.Run("kubeadm", func(t *testing.T) { move(newKubeadmSite(t)) })
}

// TestEtcdMoveIsGivenUp returns to etcd in each of the ways that the page names before limpet serves. Then it migrates.
func TestEtcdMoveIsGivenUp(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	s := newServiceSite(t, proc.Etcd, proc.Etcdutl)
	first := s.nodes[0]

	s.follow(installSection)
	for _, m := range s.nodes {
		m.Must("limpet-uninstall.sh")
	}
	s.checkMembers("etcd")
	s.follow(installSection)

	switching := s.blocks(switchSection)
	stop, importAndStart := switching[0].Text, switching[1].Text
	first.Start("without step 2", stop+importAndStart).MustFail("etcd is using")
	s.checkMembers("etcd")
	s.follow(shrinkSection)

	const start = "systemctl enable --now etcd"
	// etcd stores its writes every 100 ms, so a kill may come at a moment when it has stored all.
	first.Eventually("a kill leaves writes in etcd's log", func() error {
		s.checkClients("before a kill")
		first.Must("systemctl kill --signal KILL etcd && systemctl disable --now etcd")
		if first.Run("limpet import etcd --dry-run --data-dir trial /var/lib/etcd/member/snap/db").Code != 0 {
			return nil
		}
		first.Must(start)
		return errors.New("the database is complete")
	})
	first.Start("after a kill", importAndStart).MustFail("not stopped cleanly")
	first.Must("! systemctl is-enabled limpet && " + start)
	s.checkClients("a failed import")

	first.Must("chown root /etc/limpet/tls/server.key && " + stop)
	first.Start("with a key that limpet cannot read", importAndStart).MustFail("limpet.service")
	first.Must("systemctl disable --now limpet && mv /var/lib/limpet /root/unused && " + start)
	s.checkClients("a failed start")

	first.Must("chown limpet /etc/limpet/tls/server.key")
	s.follow(switchSection)
	s.follow(growSection)
	s.checkMembers("limpet")
	s.checkClients("the move")
}

func skipUnlessLong(t *testing.T) {
	t.Helper()
	if os.Getenv("E2E_LONG") == "" {
		t.Skip("needs E2E_LONG=1; .ci/full.sh has the part that runs it")
	}
}

// newEtcdSite boots the page's three nodes, and returns them with a fourth host that is not booted.
func newEtcdSite(t *testing.T, binds ...string) (*etcdSite, *hosts.Host) {
	t.Helper()
	requirePrograms(t, "debootstrap", "systemd-nspawn", "nsenter", "unshare")
	s := &etcdSite{t: t, network: hosts.New(t, 4)}
	for i, h := range s.network.Hosts() {
		h.Readdress(netip.AddrFrom4([4]byte{192, 168, 1, byte(11 + i)}))
	}

	binds = append(binds, "--bind-ro="+absolutePath(t, repository+"/install.sh")+":"+etcdMoveHome+"install.sh",
		"--bind-ro="+proc.Binary(t, proc.Limpet)+":"+etcdMoveHome+"limpet")
	s.nodes = bootMachines(t, withSystemd, s.network.Hosts()[:3], binds...)
	for i, m := range s.nodes {
		m.Must(fmt.Sprintf("hostname board%d && hostname >/etc/hostname", i+1))
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the journal of %s:\n%s", m.Name(), m.Run("journalctl --no-pager -n 60").Stdout)
			}
		})
	}
	return s, s.network.Host(4)
}

// endpoints returns the client URLs, which are the same for etcd and limpet.
func (s *etcdSite) endpoints() (urls []string) {
	for _, m := range s.nodes {
		urls = append(urls, "https://"+m.Addr(clientPort))
	}
	return urls
}

func (s *etcdSite) moveThereAndBack() {
	s.t.Helper()
	s.checkClients("before the move")
	s.follow(installSection)
	s.checkClients("step 1")
	s.nodes[0].waitOutput(s.etcdctl(s.endpoints()...)+"move-leader "+
		"$(limpet etcdctl member list | grep board3 | cut -d, -f1)", "Leadership transferred")
	s.follow(shrinkSection)
	s.checkClients("step 2")
	s.follow(switchSection)
	s.checkClients("step 3")
	s.follow(growSection)
	if status := s.nodes[0].Must("limpet status"); strings.Contains(status, "learner") {
		s.t.Errorf("step 4 has ended before all members vote:\n%s", status)
	}
	s.checkMembers("limpet")
	s.checkClients("step 4")

	s.follow(backSection)
	s.checkMembers("etcd")
	s.checkClients("the way back")
}

// follow types a section of the page, and copies the files that the reader must copy.
func (s *etcdSite) follow(section string) {
	s.t.Helper()
	for _, b := range s.blocks(section) {
		s.typeBlock(b)
		for command, file := range map[string]string{"token generate": "token", "limpet export": "etcd.db"} {
			if strings.Contains(b.Text, command) {
				s.copyToOthers(etcdMoveHome + file)
			}
		}
		if s.afterBlock != nil {
			s.afterBlock(b)
		}
	}
}

// blocks returns the blocks of a section that are meant for this site.
func (s *etcdSite) blocks(section string) []guide.Block {
	s.t.Helper()
	all, err := guide.Blocks(filepath.Join(docs, etcdMovePage), section)
	if err != nil {
		s.t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(b guide.Block) bool { return s.skipped.MatchString(b.Text) })
}

func (s *etcdSite) typeBlock(b guide.Block) {
	s.t.Helper()
	steps, err := b.Steps()
	if err != nil {
		s.t.Fatal(err)
	}
	on := map[string][]*Machine{"board1": s.nodes[:1], "board2 and board3": s.nodes[1:], "boards": s.nodes}[b.Where]
	if on == nil {
		s.t.Fatalf("%s does not say on which node it belongs", b.Name())
	}

	for _, m := range on {
		for _, step := range steps {
			step.Command = "cd " + etcdMoveHome + "\n" + step.Command
			m.runStep(etcdMovePage, step)
		}
	}
}

func (s *etcdSite) copyToOthers(path string) {
	s.t.Helper()
	for _, m := range s.nodes[1:] {
		m.Write(path, s.nodes[0].Read(path), 0o600)
	}
}

// rebootAll reboots the nodes after a block. At most one of the two programs may then be set to start.
func (s *etcdSite) rebootAll(after guide.Block) {
	s.t.Helper()
	reboot(s.nodes...)

	const startsEtcd = "systemctl is-enabled etcd || test -e /etc/kubernetes/manifests/etcd.yaml"
	hasEtcd := s.anyNode(startsEtcd)
	hasLimpet := s.anyNode("systemctl is-enabled limpet || pgrep -x limpet")
	switch {
	case hasEtcd && hasLimpet:
		s.t.Fatalf("after %s, a reboot starts both etcd and limpet", after.Name())
	case !hasEtcd && s.anyNode("pgrep -x etcd"):
		s.t.Fatalf("after %s, a reboot starts an etcd that was stopped", after.Name())
	case hasEtcd || hasLimpet && after.Section != backSection:
		s.checkClients("the reboot after " + after.Name())
	case hasLimpet:
		s.nodes[0].waitOutput("limpet etcdctl endpoint health 2>&1", "is healthy")
	}
}

func (s *etcdSite) anyNode(script string) bool {
	return slices.ContainsFunc(s.nodes, func(m *Machine) bool { return m.Run(script).Code == 0 })
}

// etcdctl returns the start of a command that works after step 1, also when limpet is uninstalled again.
func (s *etcdSite) etcdctl(endpoints ...string) string {
	return "cd /etc/limpet/tls && " + etcdMoveHome + "limpet etcdctl --endpoints " + strings.Join(endpoints, ",") +
		" --cacert ca.crt --cert admin.crt --key admin.key "
}

// checkMembers checks that the program serves at each endpoint, as a cluster of three voters.
func (s *etcdSite) checkMembers(program string) {
	s.t.Helper()
	for i, m := range s.nodes {
		etcdctl := s.etcdctl(s.endpoints()[i])
		m.waitOutput(etcdctl+"endpoint health 2>&1", "is healthy")
		m.waitOutput(etcdctl+"member list | grep -c 'started.*:2379, false'", "^3")
		checkSays(s.t, m.Must("ss -Hltnp sport = 2379"), `"`+program+`"`)
	}
}

// checkClients waits until each client writes again, and checks that it has lost nothing.
func (s *etcdSite) checkClients(when string) {
	s.t.Helper()
	for _, l := range s.clients {
		l.check(s.t, when)
	}
}
