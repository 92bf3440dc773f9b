//go:build linux

package install

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"limpet/test/e2e/commands/guide"
	"limpet/test/testbed/certtest"
)

const (
	k3sConfig = "/etc/rancher/k3s/config.yaml"
	k3sStore  = "127.0.0.1:2399" // address of the fake k3s's own datastore
	limpetURL = "http://127.0.0.1:2379"
	limpetTLS = "https://127.0.0.1:2379"
	loopback  = "--endpoints " + limpetURL
	etcdKeys  = "/etc/etcd/"
	etcdTLS   = "--endpoints https://10.0.0.1:2379 --cacert " + etcdKeys + "ca.crt --cert " + etcdKeys + "client.crt --key " + etcdKeys + "client.key"
)

const (
	systemNamespace = "/registry/namespaces/kube-system"
	k3sSetup        = "limpet k3s setup --yes"
	limpetYAML      = k3sConfig + ".d/limpet.yaml"
	ownStore        = "--endpoints http://" + k3sStore
	moveGuide       = "k3s-move.md"
	stateDB         = "/var/lib/rancher/k3s/server/db/state.db"
)

// fillK3s starts k3s on its own datastore, and returns the objects that it has written there.
func (m *Machine) fillK3s() []string {
	m.t.Helper()
	m.Must("systemctl start k3s")
	m.writeObjects()
	return m.objects(ownStore)
}

func (m *Machine) setUpK3s(flags string) *Script {
	m.t.Helper()
	return m.Start("k3s setup", k3sSetup+" "+flags)
}

// TestK3sMovesFromSQLite begins with a limpet that runs. It has refusals, a move that fails, and the way back.
func TestK3sMovesFromSQLite(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t)
	before := m.fillK3s()
	m.runBlock(installedBlocks(t, "install.md")[0])
	const state = "cat /etc/limpet/config.yaml; ls /etc/limpet " + limpetYAML + "; grep . /etc/default/k3s; " +
		"systemctl is-active k3s limpet; systemctl is-enabled k3s limpet; limpet etcdctl get --prefix /"
	original := m.Must(state)
	checkUnchanged := func(after string) {
		t.Helper()
		checkObjects(t, after, m.objects(ownStore), before)
		if diff := diffLines(original, m.Must(state)); len(diff) > 0 {
			t.Fatalf("after %s, the board differs: %q", after, diff)
		}
	}
	m.Start("no rights", "su - pi -c '"+k3sSetup+"'").MustFail("with sudo")
	m.Start("no answer", "limpet k3s setup </dev/null").MustFail("add --yes")
	m.Start("a log", onTerminal("sh /root/here/install.sh --k3s >/run/log.txt", "no")).MustFail("Type yes")
	checkSays(t, m.Must("sh /root/here/install.sh --k3s --dry-run"), "would run limpet k3s setup")
	m.Start("only settings", "limpet k3s-config --out "+limpetYAML).MustFail("would start empty")
	checkSays(t, m.setUpK3s("--dry-run --output json").MustSucceed(), "state.db", `"done": false`)
	m.setUpK3s("--no-import").MustFail("k3s would start empty")
	m.Must("cd /var/lib/rancher/k3s/server && mv db gone && ln -s /mnt/ssd/db db")
	m.setUpK3s("").MustFail("mount its disk")
	m.Must("cd /var/lib/rancher/k3s/server && rm db && mv gone db")
	m.Must("limpet put mine 1")
	m.setUpK3s("").MustFail("limpet already has data")
	m.Must("limpet del mine")
	checkUnchanged("the refusals")

	m.Must("touch /run/refuse-limpet")
	t.Log(m.setUpK3s("--timeout 2s").MustFail("k3s is not ready"))
	m.Must("rm /run/refuse-limpet && systemctl start k3s")
	checkUnchanged("a failed move")

	m.Must("limpet k3s-config --force --out " + limpetYAML)
	m.followDoctor("k3s-begins-empty")
	m.checkMoved("SQLite", before)
	m.Must("test ! -e " + stateDB + " && test -s " + stateDB + ".before-limpet")
	checkSays(t, m.Must("stat -c %a "+limpetYAML), "644")
	checkSays(t, m.typeLine(blockWith(t, "k3s.md", "k3s setup").Text), "nothing to do")
	m.Must("cd /var/lib/rancher/k3s/server && mv db gone")
	m.setUpK3s("--undo").MustFail("no longer exists")
	m.Must("cd /var/lib/rancher/k3s/server && mv gone db")
	checkSays(t, m.setUpK3s("--undo").MustSucceed(), "since the migration are lost", "files are kept in")
	checkUnchanged("--undo")

	m.Start("the output is closed", k3sSetup+" | sed '/^.1.5/q'").MustSucceed()
	m.checkMoved("without output", before)
	m.Start("k3s loses its settings", "rm "+limpetYAML+"; limpet doctor").MustFail("k3s-setup-unfinished")
	m.Must("systemctl restart k3s") // on a new SQLite file
	checkSays(t, m.Start("a backup", "limpet backup enable /var/backup").MustSucceed(), "lacks k3s's data")
}

// TestK3sCopyStaysClosed starts the member by hand after a move that was killed at the end of the import.
func TestK3sCopyStaysClosed(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t)
	before := m.fillK3s()
	m.Start("install", installOnly).MustSucceed()
	m.Must("install -o limpet -g limpet /dev/null /var/lib/limpet/notes.txt")
	m.killSetup("", 3)
	m.waitWarning("k3s-setup-unfinished")
	m.Must("systemctl start limpet && ! curl -sf " + limpetURL + "/version")
	m.followDoctor("k3s-setup-unfinished")
	m.checkMoved("the second run", before)
	m.Must("test -e /var/lib/limpet/notes.txt")
}

// TestK3sOnOpenPort closes the port of a limpet that k3s uses. Then it types the other ways of docs/k3s.md.
func TestK3sOnOpenPort(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t)
	m.Start("install", installHere+" --listen-client-urls "+limpetURL).MustSucceed()
	m.Must("limpet k3s-config --out " + limpetYAML)
	m.Must("systemctl start k3s")
	m.followDoctor("kubernetes-open")
	m.checkClosed()
	checkSays(t, m.setUpK3s("--undo").MustSucceed(), "No data is lost")
	m.Must("limpet etcdctl " + loopback + " get /")
	m.setUpK3s("").MustSucceed()

	checkSays(t, m.Must("limpet token rotate 2>&1"), "run sudo limpet k3s setup")
	m.setUpK3s("").MustSucceed()
	checkSays(t, m.setUpK3s("").MustSucceed(), "nothing to do")
	m.Must("limpet token rotate --finish")
	m.checkClosed()

	m.Must("for u in root k3s; do etcdctl user add $u --no-password && etcdctl user grant-role $u root; done")
	m.Must("etcdctl auth enable")
	for _, command := range []string{
		"put a 1", "put a 2", "get a", "history a", "del a", "undelete a", "status", "wear", "member list",
		"sql 'select 1'", "snapshot save /root/s.db", "export --format etcd-snapshot /root/e.db", "k3s setup",
		"revert a --rev 2 --delete-all --yes", "snapshot list", "token show", "member can-stop",
	} {
		m.Must("limpet " + command)
	}
	m.Must("etcdctl auth disable")
	checkSays(t, m.Must("limpet console"), "http://localhost:2384/ui/login#")
	checkSays(t, m.Must("curl -sSL -w '%{url_effective}' http://localhost:2384/ui/"), "/ui/login")

	for block, url := range map[string]string{"unix://": "unix:///run/limpet/limpet.sock", "--auto-tls": limpetTLS} {
		m.runBlock(blockWith(t, "k3s.md", block))
		m.setUpK3s("").MustSucceed()
		checkSays(t, m.Must("limpet get /registry/k3s"), url)
	}
}

// TestK3sMovesFromEtcd types docs/k3s-move.md for k3s's own etcd, for its snapshot, and for an etcd with TLS.
func TestK3sMovesFromEtcd(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t)
	m.Write(k3sConfig, "cluster-init: true\n", 0o600)
	before := m.fillK3s()
	m.Must("/opt/k3s/etcdctl " + ownStore + " snapshot save /root/here/snapshot.db")
	m.Start("install", installOnly).MustSucceed()
	checkSays(t, m.setUpK3s("--dry-run").MustSucceed(), "etcd snapshots will stop")
	for _, block := range installedBlocks(t, moveGuide) {
		m.runBlock(block)
		m.checkMoved(block.Name(), before)
		m.setUpK3s("--undo").MustSucceed()
		checkObjects(t, "k3s's own etcd again", m.objects(ownStore), before)
		checkSays(t, m.Run("systemctl is-enabled k3s limpet").Stdout, "enabled\ndisabled\n")
	}

	m.Must("systemctl stop k3s && mv /var/lib/rancher/k3s/server/db/etcd /var/lib/etcd")
	m.startEtcd()
	m.Write(k3sConfig, fmt.Sprintf("datastore-endpoint: https://10.0.0.1:2379\ndatastore-cafile: %sca.crt\n"+
		"datastore-certfile: %[1]sclient.crt\ndatastore-keyfile: %[1]sclient.key\n", etcdKeys), 0o600)
	m.Must("systemctl start k3s && limpet etcdctl " + etcdTLS + " put /registry/masterleases/10.0.0.2 ''")
	m.setUpK3s("").MustFail("another API server")
	m.Must("limpet etcdctl " + etcdTLS + " del /registry/masterleases/10.0.0.2")
	m.Must("limpet member erase --yes --data-dir /var/lib/limpet")
	m.setUpK3s("").MustSucceed()
	m.checkMoved("an etcd with TLS", before)
}

// TestK3sMigrationKeepsABackup runs install.sh without a terminal beside a k3s that uploads its snapshots. It takes
// each way out of the refusal.
func TestK3sMigrationKeepsABackup(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t)
	m.Write(k3sConfig, "cluster-init: true\netcd-s3: true\n", 0o600)
	before := m.fillK3s()
	const install, k3sProcess = "sh /root/here/install.sh --k3s", "systemctl show --value -p MainPID k3s"
	process := m.Must(k3sProcess)

	said := m.Start("no terminal", install).MustFail("uploads to S3")
	checkSays(t, m.Must(k3sProcess), process)
	checkSays(t, m.typeLine(setUpAgain), "etcd-s3")
	m.checkMoved("on a terminal", before)
	m.setUpK3s("--undo").MustSucceed()

	m.setUpK3s("").MustFail("uploads to S3")
	checkSays(t, said, "    "+k3sSetup+" --no-backup\n")
	m.setUpK3s("--no-backup").MustSucceed()
	m.checkMoved("the printed command", before)
	m.setUpK3s("--undo").MustSucceed()

	key := regexp.MustCompile(`age1\w+`).FindString(m.Must("limpet backup key"))
	m.Start("with a backup", install+" --backup "+backupFolder+" --backup-public-key "+key).MustSucceed()
	m.checkMoved("with a backup", before)
	m.waitFinding("backup-current")
}

// TestK3sMigrationRefusesACorruptEtcd has an embedded etcd with the alarm CORRUPT, on which k3s does not become ready.
func TestK3sMigrationRefusesACorruptEtcd(t *testing.T) {
	t.Parallel()
	m := newK3sBoard(t)
	m.Write(k3sConfig, "cluster-init: true\n", 0o600)
	before := m.fillK3s()
	m.Start("install", installOnly).MustSucceed()

	c := m.ownStoreClient()
	defer c.Close()
	list, err := c.MemberList(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	alarm := &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: list.Header.MemberId, Alarm: pb.AlarmType_CORRUPT,
	}
	if _, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), alarm); err != nil {
		t.Fatal(err)
	}
	m.Must("systemctl stop k3s && systemctl start --no-block k3s")
	m.waitOutput("/opt/k3s/etcdctl "+ownStore+" alarm list", "CORRUPT")

	checkSays(t, m.setUpK3s("").MustFail("alarm CORRUPT"), "Nothing was changed")
	checkSays(t, m.setUpK3s("--force").MustSucceed(), "warning: etcd has raised the alarm CORRUPT")
	m.checkMoved("--force", before)
}

// runBlock runs a block of a guide in the folder with install.sh and the program. Each command must do what
// the guide says. If the machine has the user with sudo, that user types the commands.
func (m *Machine) runBlock(b guide.Block) {
	m.t.Helper()
	steps, err := b.Steps()
	if err != nil {
		m.t.Fatal(err)
	}
	for _, s := range steps {
		script := "cd /root/here\n" + s.Command
		if m.Exists(userHome) {
			m.Write("/run/typed", script, 0o644)
			script = "su - pi -c 'sh /run/typed'"
		}
		o := m.Start("a guide", script)
		code := o.ExitCode()
		if wrong := s.Check(o.Log.Text(), code); wrong != "" {
			m.t.Fatalf("%s:%d, on %s:\n$ %s\n%s%s", b.File, s.Line, m.Name(), s.Command, o.Log.Text(), wrong)
		}
	}
}

// ownStoreClient returns a client of the kine or the embedded etcd of the stand-in. The caller must close it.
func (m *Machine) ownStoreClient() *clientv3.Client {
	m.t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + k3sStore}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return m.DialContext(ctx, "tcp", addr)
		})},
	})
	if err != nil {
		m.t.Fatal(err)
	}
	return c
}

// writeObjects writes some objects to the fake k3s's own datastore, in the only kind of transaction that
// Kubernetes sends and kine accepts.
func (m *Machine) writeObjects() {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), waitTimeout)
	defer cancel()
	c := m.ownStoreClient()
	defer c.Close()
	m.Eventually("the datastore answers", func() error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := c.Get(ctx, "/registry/health")
		return err
	})
	write := func(rev int64, key string, op clientv3.Op) int64 {
		txn := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", rev)).Then(op)
		if rev > 0 {
			txn = txn.Else(clientv3.OpGet(key))
		}
		got, err := txn.Commit()
		if err != nil || !got.Succeeded {
			m.t.Fatalf("write %s of revision %d: %+v, %v", key, rev, got, err)
		}
		return got.Header.Revision
	}
	for i := range 20 {
		key := fmt.Sprintf("/registry/things/%02d", i)
		rev := write(0, key, clientv3.OpPut(key, fmt.Sprint("created ", i)))
		if i%2 == 0 {
			rev = write(rev, key, clientv3.OpPut(key, fmt.Sprint("changed ", i)))
		}
		if i%5 == 0 {
			write(rev, key, clientv3.OpDelete(key))
		}
	}
}

// objects lists Kubernetes' objects in the store that the flags of etcdctl name. It leaves out versions of
// keys, because kine does not count them.
func (m *Machine) objects(flags string) (all []string) {
	m.t.Helper()
	text := m.Must("/opt/k3s/etcdctl " + flags + " get --prefix /registry/things/ --write-out json")
	var got struct {
		Kvs []struct {
			Key, Value []byte
			Created    int64 `json:"create_revision"`
			Changed    int64 `json:"mod_revision"`
		}
	}
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		m.t.Fatalf("%s: %v", text, err)
	}
	for _, kv := range got.Kvs {
		all = append(all, fmt.Sprintf("%s=%s, created at %d, changed at %d", kv.Key, kv.Value, kv.Created, kv.Changed))
	}
	if len(all) != 16 {
		m.t.Fatalf("%s: got %d objects, want 16: %q", flags, len(all), all)
	}
	return all
}

func checkObjects(t testing.TB, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// checkClosed checks that k3s can use the member, and that a user without rights cannot.
func (m *Machine) checkClosed() {
	m.t.Helper()
	for _, command := range []string{
		"limpet get " + systemNamespace, "cat /etc/rancher/k3s/limpet-client.key",
		"curl -sf " + limpetURL + "/version", "curl -sfk " + limpetTLS + "/version",
	} {
		if got := m.Run("su pi -c '" + command + "'"); got.Code == 0 {
			m.t.Errorf("a user without rights can run %s: %s", command, got.Stdout)
		}
	}
	m.waitDiagnosis("closed", func(d diagnosis) bool { return d.has("k3s-connects") && !d.has("kubernetes-open") })
}

// checkMoved checks that the closed member has these objects, that k3s has written to it, and that all data belongs
// to the service's user, although root imported it.
func (m *Machine) checkMoved(what string, want []string) {
	m.t.Helper()
	checkObjects(m.t, what, m.objects(""), want)
	if got := m.Must("limpet etcdctl get --print-value-only /registry/k3s"); got != limpetTLS {
		m.t.Errorf("%s: k3s has written %q, want %q", what, got, limpetTLS)
	}
	m.checkClosed()
	got := m.Must("find /var/lib/limpet* ! -user limpet -o ! -group limpet; ls -d /var/lib/limpet*")
	if got != "/var/lib/limpet\n/var/lib/limpet.site" {
		m.t.Errorf("%s: files of another user, or left over:\n%s", what, got)
	}
}

// startEtcd starts an etcd with TLS, at the address 10.0.0.1 and with the name etcd1.
func (m *Machine) startEtcd() {
	m.t.Helper()
	ca := certtest.NewCA(m.t, "etcd-ca")
	server := ca.Issue(certtest.Leaf{CN: "etcd1", Names: []string{"etcd1", "10.0.0.1"}})
	client := ca.Issue(certtest.Leaf{CN: "k3s", Usages: certtest.Client})
	for name, from := range map[string]string{
		"ca.crt": ca.File, "server.crt": server.CertFile, "server.key": server.KeyFile, "client.crt": client.CertFile, "client.key": client.KeyFile,
	} {
		text, err := os.ReadFile(from)
		if err != nil {
			m.t.Fatal(err)
		}
		m.Write(etcdKeys+name, string(text), 0o600)
	}
	m.Must("ip addr add 10.0.0.1/32 dev lo && echo '10.0.0.1 etcd1' >>/etc/hosts")
	m.Must("systemd-run --unit etcd1 --property Type=notify /opt/k3s/etcd --data-dir /var/lib/etcd" +
		" --listen-client-urls https://10.0.0.1:2379 --advertise-client-urls https://etcd1:2379" +
		" --listen-peer-urls http://127.0.0.1:12380" +
		" --client-cert-auth --trusted-ca-file " + etcdKeys + "ca.crt --cert-file " + etcdKeys + "server.crt --key-file " + etcdKeys + "server.key")
}
