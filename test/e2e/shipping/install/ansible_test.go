//go:build linux

package install

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"limpet/test/e2e/harness/releases"
)

// The tests in this file follow docs/ansible.md with Debian's Ansible, which works on all hosts at once.

const (
	oneNode      = "One node"
	threeNodes   = "Three nodes with k3s"
	twoNodes     = "Two nodes and a witness"
	threeBoards  = "board1 board2 board3"
	boardsAndNAS = "board1 board2 nas"
)

// withoutBackup changes an inventory of the guide.
var withoutBackup = []string{"limpet_backup:", "# limpet_backup:"}

// TestAnsibleOneNode gives the role each kind of secret, changes the bucket's key, and restores the node.
func TestAnsibleOneNode(t *testing.T) {
	t.Parallel()
	s := newAnsibleSite(t, 1, 2, standInBinds(t)...)
	m := s.nodes[0]
	store := bootMachines(t, withSystemd, s.takeHost(), bucketBind(t))[0]
	address := store.Addr(9000)
	store.startBucket(address)
	s.useInventory(oneNode, "https://s3.example.org", "http://"+address+"\n    limpet_s3_access_key: board"+
		"\n    limpet_k3s: true")
	s.setSecret("limpet_s3_secret_key", "hidden-secret")
	s.setSecret("limpet_k3s_token", "hidden-k3s-token")
	s.setSecret("limpet_notify_url", "http://127.0.0.1:9/hidden-topic")
	s.secrets = append(s.secrets, "hidden-topic")

	s.checkCommandLines(m, func() { s.converge("", "board1") })
	checkSays(t, m.Read("/etc/limpet/token"), s.token)
	checkSays(t, m.Read("/etc/limpet/notify-url"), "hidden-topic")
	s.installK3s()
	checkSays(t, m.k3sPassword(), "hidden-k3s-token")
	s.checkSettled("")
	checkSays(t, m.Must("limpet backup enable --dry-run --output json $(limpet config get backup)"), `"changed": false`)

	store.changeBucketSecret(address, "hidden-second")
	s.mustFail("", "limpet backup enable has failed", "signature")
	s.setSecret("limpet_s3_secret_key", "hidden-second")
	s.converge("", "board1")
	s.waitUploaded("before-the-loss")

	m = s.replace(0)
	s.setSecret("limpet_recovery_key", s.recoveryKey)
	s.checkCommandLines(m, func() { s.converge("-e limpet_restore=true", "board1") })
	m.waitValue("before-the-loss", "saved")
	s.installK3s()
	s.keepsNodes(func() {
		s.mustFail("-e limpet_restore=true", "contains a member's data")
		s.mustPlay("", "")
	})
}

// TestAnsibleBadInput checks that the role names each fault, and that a user's text reaches limpet as it is.
func TestAnsibleBadInput(t *testing.T) {
	t.Parallel()
	s := newAnsibleSite(t, 1, 0)
	m := s.nodes[0]
	s.useInventory(oneNode, withoutBackup...)
	s.secrets = append(s.secrets, "bad-secret")
	s.keepsNodes(func() {
		s.mustFail(`-e "limpet_token= limpet_binary= limpet_flags=--k3s limpet_restore=true"`,
			"Set limpet_token", "Set limpet_binary", "must be lists", "Set limpet_backup to")
		s.mustFail("-e limpet_k3s=perhaps", "limpet_k3s", "perhaps")
		s.mustFail("-e limpet_binary="+laptopCheckout+"/missing", "Could not find or access")
		s.mustFail(`-e '{"limpet_flags": ["--no-such-flag"]}'`, "install.sh has failed", "no-such-flag")
	})

	// The keyword check_mode does not set ansible_check_mode.
	const checkedPlay = "- {hosts: all, become: true, check_mode: true, roles: [limpet]}"
	s.laptop.Write(laptopCheckout+"/checked.yml", checkedPlay, 0o644)
	s.keepsNodes(func() {
		checkSays(t, s.onLaptop("ANSIBLE_ROLES_PATH=deploy/ansible/roles ansible-playbook -i inventory.yml "+
			"-e @secrets.yml"+vaultFlag+"checked.yml"), "would install")
	})

	// These values are in a file, since Ansible shows its own command line.
	for _, bad := range []string{"limpet_token: bad-secret", "limpet_notify_url: ftp://a b/bad-secret"} {
		s.laptop.Write("/run/bad.yml", bad, 0o600)
		s.mustFail("-e @/run/bad.yml", "install.sh has failed", "[ERROR]")
	}

	const text = `a $HOME ~ "b" 'c' $(touch /run/ran); ü`
	s.laptop.Write("/run/text.yml", "limpet_flags:\n  - --name\n  - |-\n    "+text+"\n", 0o644)
	s.mustPlay("-e @/run/text.yml", "board1")
	if got := m.Must("limpet config get name"); got != text || m.Exists("/run/ran") {
		t.Errorf("the member has the name %q, want %q, and no command run from it", got, text)
	}
}

// TestAnsibleThreeNodes installs three k3s servers, replaces one, and then restores all.
func TestAnsibleThreeNodes(t *testing.T) {
	t.Parallel()
	s := newAnsibleSite(t, 3, 4, standInBinds(t)...)
	checkServers := func() {
		t.Helper()
		for _, m := range s.nodes {
			m.waitHealthyK3s()
			m.waitOutput(listConfigMaps, "configmap/before")
			m.waitOutput(listNodes, "node/"+m.Must("hostname")+"\n")
		}
	}
	s.useInventory(threeNodes)
	s.converge("", threeBoards)
	s.checkVoters(3)
	s.installK3s()
	s.nodes[0].waitOutput("k3s kubectl create configmap before", "created")
	checkServers()
	s.checkSettled("")

	s.replace(0)
	s.converge("-e limpet_k3s_replace=board1", "board1")
	s.checkVoters(3)
	s.installK3s()
	checkServers()

	s.waitUploaded("before-the-loss")
	for i := range s.nodes {
		s.replace(i)
	}
	s.setSecret("limpet_recovery_key", s.recoveryKey)
	s.mustPlay("-e limpet_restore=true", threeBoards)
	s.checkVoters(3)
	s.nodes[2].waitValue("before-the-loss", "saved")
	s.installK3s()
	checkServers()
}

// TestAnsibleWitness installs two nodes and a witness. It changes a setting, and replaces a node and the witness.
func TestAnsibleWitness(t *testing.T) {
	t.Parallel()
	s := newAnsibleSite(t, 3, 2)
	s.useInventory(twoNodes)
	s.converge("", boardsAndNAS)
	s.checkVoters(3)
	s.nodes[1].waitOutput("limpet backup status", "up to date")
	s.nodes[0].Must("limpet put a b")
	s.checkSettled("")

	s.useInventory(twoNodes, "limpet_backup:", "limpet_flags: [--log-level=warn]\n    limpet_backup:")
	s.converge("", "board1 board2")

	s.replace(1)
	s.mustFail("--limit board1 -e limpet_wait=1s", "limpet status --wait has failed", "h2")
	s.mustPlay("", "board2")
	s.checkVoters(3)
	s.nodes[1].waitValue("a", "b")

	s.replace(2)
	s.mustPlay("--limit nas", "nas")
	s.checkVoters(3)
	s.nodes[0].Poweroff()
	s.nodes[1].waitOutput("limpet put c d", "wrote")
}

// checkVoters checks, without waiting, that the cluster has count members, and that it stays available without any one.
func (s *ansibleSite) checkVoters(count int) {
	s.t.Helper()
	m := s.nodes[0]
	if got, err := m.members(); err != nil || len(got) != count {
		s.t.Errorf("got the members %+v and the error %v, want %d members", got, err, count)
	}
	m.Must("limpet member can-stop --ignore-k3s")
}

// TestAnsibleMirror installs a release from a mirror, and upgrades it.
func TestAnsibleMirror(t *testing.T) {
	t.Parallel()
	s := newAnsibleSite(t, 1, 0)
	from := newMirror(t, s.net)
	s.useInventory(oneNode, append(withoutBackup, "limpet_binary:", "limpet_mirror: "+from.URL+" #")...)

	for _, version := range []string{older, newer} {
		s.converge("-e limpet_version="+version, "board1")
		s.nodes[0].checkRunning("limpet", version)
	}
	s.checkSettled("-e limpet_version=" + newer)
}

// TestAnsibleUpgrade upgrades all hosts of the previous release in one run, while clients write.
func TestAnsibleUpgrade(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		section, hosts string
		members        int
	}{
		"three": {threeNodes, threeBoards, 3}, "witness": {twoNodes, boardsAndNAS, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newAnsibleSite(t, 3, 0)
			members := s.nodes[:c.members]
			s.installLastRelease(members)
			s.useInventory(c.section, append(withoutBackup, "limpet_k3s: true", "")...)

			stopWrites := s.startWrites(members)
			checkSays(t, s.converge("", c.hosts), "upgrading limpet "+strings.TrimPrefix(releases.Last().Version, "v"))
			stopWrites()

			s.checkTookTurns()
			for _, m := range s.nodes {
				running := m.Path("/proc/" + m.pid(m.serviceName()) + "/exe")
				if !sameFile(t, running, s.laptop.Path(laptopCheckout+"/limpet")) {
					t.Errorf("%s does not run the new program", m.Name())
				}
			}
			s.keepsNodes(func() { s.mustPlay("", "") })
		})
	}
}

// installLastRelease installs members with open client ports. A further node becomes their witness.
func (s *ansibleSite) installLastRelease(members []*Machine) {
	s.t.Helper()
	for _, m := range members {
		m.copyRelease(releases.Last())
		line := fmt.Sprint("sh /root/old/install.sh --bootstrap-expect ", len(members), " ", m.remoteClientFlags())
		m.Start("install.sh", line, "LIMPET_TOKEN="+s.token).MustSucceed()
	}
	members[0].waitMembers(len(members))

	for _, m := range s.nodes[len(members):] {
		m.copyRelease(releases.Last())
		m.Write("/root/old/invite", members[0].Must("limpet witness invite")+"\n", 0o600)
		m.Start("install.sh", "sh /root/old/install.sh --witness /root/old/invite").MustSucceed()
	}
	members[0].waitFinding("survives-loss")
}

// startWrites writes new keys with a client that knows all members. stop ends that. It checks that no request has
// failed, and that each member has all keys.
func (s *ansibleSite) startWrites(members []*Machine) (stop func()) {
	s.t.Helper()
	const requestTimeout, pause = 15 * time.Second, 20 * time.Millisecond
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.Addr(clientPort))
	}
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return s.net.DialContext(ctx, "tcp", addr) }
	c, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	})
	if err != nil {
		s.t.Fatal(err)
	}

	running, end := context.WithCancel(s.t.Context())
	var writer sync.WaitGroup
	acknowledged := 0
	writer.Go(func() {
		for tick := time.Tick(pause); running.Err() == nil; <-tick {
			ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
			if _, err := c.Put(ctx, fmt.Sprint(loadPrefix, acknowledged), ""); err != nil {
				s.t.Errorf("write %d has failed at %s: %v", acknowledged, time.Now().Format(time.StampMilli), err)
			} else {
				acknowledged++
			}
			cancel()
		}
	})
	s.t.Cleanup(func() {
		writer.Wait()
		c.Close()
	})

	return func() {
		s.t.Helper()
		end()
		writer.Wait()
		s.t.Logf("%d writes were acknowledged", acknowledged)
		for _, m := range members {
			got := strings.Count(m.Must("etcdctl get --prefix --keys-only "+loadPrefix), loadPrefix)
			if got != acknowledged || got < writesPerCheck {
				s.t.Errorf("%s has %d keys, want %d, and at least %d", m.Name(), got, acknowledged, writesPerCheck)
			}
		}
	}
}

// serviceName returns the service of the machine's member or witness.
func (m *Machine) serviceName() string {
	m.t.Helper()
	if m.Exists("/etc/" + witnessService) {
		return witnessService
	}
	return "limpet"
}

// checkTookTurns checks that each service has restarted, and that no two were down at the same time. A client's retries
// could hide that. All machines have the same monotonic clock.
func (s *ansibleSite) checkTookTurns() {
	s.t.Helper()
	type restart struct {
		host             string
		stopped, started int64
	}
	var all []restart
	for _, m := range s.nodes {
		stopped := m.unitTime(m.serviceName(), "ActiveExitTimestampMonotonic")
		started := m.unitTime(m.serviceName(), "ActiveEnterTimestampMonotonic")
		all = append(all, restart{m.Name(), stopped, started})
	}

	slices.SortFunc(all, func(a, b restart) int { return cmp.Compare(a.stopped, b.stopped) })
	previousEnd := int64(0)
	for _, r := range all {
		if r.stopped <= previousEnd {
			s.t.Errorf("%s has not restarted in a turn of its own: %+v", r.host, all)
		}
		previousEnd = r.started
	}
}
