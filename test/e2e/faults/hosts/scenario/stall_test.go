//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/test/e2e/harness/watchheader"
)

// stallKind is a way in which a disk stalls.
type stallKind struct {
	name       string
	begin, end func(*Member)
}

var (
	frozen  = stallKind{"frozen", func(m *Member) { m.Disk.Freeze() }, func(m *Member) { m.Disk.Thaw() }}
	hanging = stallKind{"hanging", func(m *Member) { m.Disk.Hang() }, func(m *Member) { m.Disk.Resume() }}
)

// TestStalledDisk checks that a member serves everything while its disk stalls. Without E2E_LONG, each cluster has
// each role and each kind of stall once.
func TestStalledDisk(t *testing.T) {
	t.Parallel()
	for i, size := range []string{"three", "pair"} {
		for j, role := range []string{"follower", "leader"} {
			for k, kind := range []stallKind{frozen, hanging} {
				if !Long() && (i+j+k)%2 != 0 {
					continue
				}
				t.Run(size+" "+role+" "+kind.name, func(t *testing.T) {
					t.Parallel()
					serveThroughStall(t, startForStall(t, size == "pair"), role == "leader", kind)
				})
			}
		}
	}
}

// TestStalledWitnessDisk checks that the boards do not need the disk of their witness.
func TestStalledWitnessDisk(t *testing.T) {
	t.Parallel()
	c := startForStall(t, true)
	s := startLoad(t, c)
	c.Witness.Disk.Freeze()
	old := c.Leader(c.Members()...)
	old.Stop() // it hands over, so the witness has to store a new term
	old.Start()
	old.WaitReady()
	s.waitWrites(5 * someWrites)
	for _, m := range c.Members() {
		m.put("key", m.Name)
		m.waitStatus(c.Witness.Name)
	}
	c.Witness.Disk.Thaw()
	c.Witness.WaitReady()
	s.stopAndCheck()
}

// startForStall starts three boards, or two and a witness. Each board has its log on its disk, and a watchdog.
func startForStall(t *testing.T, witness bool) *Cluster {
	layout := Layout{Founders: 3, Disks: true}
	if witness {
		layout.Founders, layout.Witness = 2, true
	}
	program := tokenLimpet
	program.Flags = func(m *Member, members []*Member, founding bool) []string {
		m.Process.Env = []string{tokenVariable, "WATCHDOG_USEC=900000", "NOTIFY_SOCKET=@" + notifySocket}
		return append(tokenLimpet.Flags(m, members, founding), fmt.Sprint("--bootstrap-expect=", len(members)),
			fmt.Sprint("--expect-witness=", witness), "--log-outputs="+logFile(m)+",stderr")
	}
	return StartCluster(t, program, layout)
}

// notifySocket is an abstract socket, so each host has its own.
const notifySocket = "notify"

func logFile(m *Member) string { return filepath.Join(m.Disk.Dir(), "limpet.log") }

const (
	oldKeys     = 200
	fillerBytes = 64 << 10
	// fillers are 6 MiB: more than a member keeps in memory once they are in its database, and enough to start the
	// garbage collector.
	fillers = 96
)

func oldKey(i int) string   { return fmt.Sprintf("old/%03d", i) }
func oldValue(i int) string { return fmt.Sprint(i, strings.Repeat("v", 1000)) }

// stallTest has a client of only the member whose disk stalls.
type stallTest struct {
	*loadTest
	m      *Member
	ctx    context.Context
	client *clientv3.Client

	longestPut time.Duration // with its repetitions; only for the log of the test
}

func serveThroughStall(t *testing.T, c *Cluster, asLeader bool, kind stallKind) {
	m := c.Leader(c.Members()...)
	if !asLeader {
		m = c.Others(m)[0]
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	defer cancel()
	s := &stallTest{loadTest: &loadTest{Cluster: c, t: t}, m: m, ctx: ctx, client: c.Client(m)}
	m.WaitReady()
	for i := range oldKeys {
		s.put(oldKey(i), oldValue(i))
	}
	s.fill()
	s.checkSQL() // it makes the member write its database
	open := s.client.Watch(clientv3.WithRequireLeader(ctx), "new")
	s.put("new", "before")

	kind.begin(m)
	s.longestPut = 0
	s.put("first", "") // a stalled leader hands over meanwhile
	lease := s.keepAlive(s.client, s.putWithLease(s.client, "leased"))
	s.checkOldValues()
	s.put("new", "during")
	if err := syscall.Kill(m.Process.PID(), syscall.SIGHUP); err != nil { // the member logs that it has reloaded
		t.Fatal(err)
	}
	s.fill()
	s.fill()
	s.checkEvents(open, "before", "during")
	lease.waitRenewals(s.loadTest)
	t.Logf("the longest put has taken %v", s.longestPut)
	if c.Witness == nil {
		other := c.Others(m)[0]
		other.Stop() // the stalled member notes the new process in a file
		other.Start()
		other.WaitReady()
	}
	if _, err := s.client.Compact(ctx, s.put("new", "at the end")); err != nil {
		t.Fatalf("compact: %v", err)
	}
	m.waitValue("new", "at the end", false)
	s.checkPages()
	s.checkWatchdog()
	m.waitLog("reloaded") // the standard error does not wait for the file
	if kind.name == frozen.name && s.checkReloadInFile(ctx) == nil {
		t.Error("the log was written, so the disk has not stalled")
	}
	kind.end(m)

	lease.stop()
	s.Eventually("the reload in the log file", s.checkReloadInFile)
	s.checkSQL()
	s.checkNoDamage()
	rev := s.put("new", "after")
	for _, member := range c.Members() {
		member.WaitReady()
	}
	s.compareHashes(ctx, rev)
	c.CutPower(m)
	c.RestorePower(m)
	m.WaitReady()
	s.compareHashes(ctx, rev)
}

// checkReloadInFile returns an error unless the log on the member's disk says that the member has reloaded.
func (s *stallTest) checkReloadInFile(context.Context) error {
	text, err := os.ReadFile(logFile(s.m))
	if err == nil && !strings.Contains(string(text), "reloaded") {
		return errors.New("the log file does not have it")
	}
	return err
}

// put repeats the write if it fails, as it may when the leader changes. It returns the revision.
func (s *stallTest) put(key, value string) (rev int64) {
	s.t.Helper()
	defer func(began time.Time) { s.longestPut = max(s.longestPut, time.Since(began)) }(time.Now())
	s.Eventually("put "+key+" at "+s.m.Name, func(ctx context.Context) error {
		resp, err := s.client.Put(ctx, key, value)
		if err == nil {
			rev = resp.Header.Revision
		}
		return err
	})
	return rev
}

func (s *stallTest) fill() {
	s.t.Helper()
	for range fillers {
		s.put("filler", strings.Repeat("x", fillerBytes))
	}
}

// checkOldValues reads values that are only in the database: in the state machine, by a list, and by a watch.
func (s *stallTest) checkOldValues() {
	s.t.Helper()
	isOld := clientv3.Compare(clientv3.Value(oldKey(0)), "=", oldValue(0))
	replace := clientv3.OpPut(oldKey(oldKeys/2), oldValue(oldKeys/2), clientv3.WithPrevKV())
	s.Eventually("a transaction on old values", func(ctx context.Context) error {
		resp, err := s.client.Txn(ctx).If(isOld).Then(replace).Commit()
		if err != nil {
			return err
		}
		if !resp.Succeeded || string(resp.Responses[0].GetResponsePut().PrevKv.Value) != oldValue(oldKeys/2) {
			s.t.Fatalf("the transaction has returned %v", resp)
		}
		return nil
	})
	list, err := s.client.Get(s.ctx, "old/", clientv3.WithPrefix())
	if err != nil || len(list.Kvs) != oldKeys {
		s.t.Fatalf("list the old keys: %v", err)
	}
	var values []string
	for i, kv := range list.Kvs {
		values = append(values, oldValue(i))
		if string(kv.Value) != oldValue(i) {
			s.t.Errorf("%s has the value %.20q", kv.Key, kv.Value)
		}
	}
	s.checkEvents(s.client.Watch(s.ctx, "old/", clientv3.WithPrefix(), clientv3.WithRev(1)), values...)
}

// checkEvents checks the values of the next events. A value may come again, since a put may have been repeated.
func (s *stallTest) checkEvents(watch clientv3.WatchChan, want ...string) {
	s.t.Helper()
	var headers watchheader.Rule
	for last := ""; len(want) > 0; {
		resp, ok := <-watch
		if !ok || resp.Err() != nil {
			s.t.Fatalf("the watch has ended before %.20q: %v", want[0], errors.Join(resp.Err(), s.ctx.Err()))
		}
		if err := headers.CheckClient(resp); err != nil {
			s.t.Error(err)
		}
		for _, event := range resp.Events {
			switch got := string(event.Kv.Value); {
			case got == last || len(want) == 0:
			case got == want[0]:
				last, want = got, want[1:]
			default:
				s.t.Fatalf("got an event with %.20q, want %.20q", got, want[0])
			}
		}
	}
}

func (s *stallTest) checkPages() {
	s.t.Helper()
	for path, want := range map[string]string{
		"/health": `"true"`, "/livez": "ok", "/readyz": "ok", "/metrics": "\netcd_server_has_leader 1", "/ui/": "",
	} {
		s.Eventually(path, func(ctx context.Context) error { return checkPage(ctx, s.m, s.m.ClientURL()+path, want) })
	}
	s.Leader(s.Members()...)
	s.m.waitStatus(s.m.Name, "leader", "stalled")
}

// checkWatchdog waits until the member notifies its service manager that it is alive.
func (s *stallTest) checkWatchdog() {
	s.t.Helper()
	var manager net.PacketConn
	err := s.m.Host.Do(func() (err error) {
		manager, err = net.ListenPacket("unixgram", "@"+notifySocket)
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	defer manager.Close()
	_ = manager.SetReadDeadline(time.Now().Add(waitTimeout))
	message := make([]byte, 100)
	if n, _, err := manager.ReadFrom(message); err != nil || string(message[:n]) != "WATCHDOG=1" {
		s.t.Errorf("the service manager got %q, %v", message[:n], err)
	}
}

// checkSQL reads the member's database from another process.
func (s *stallTest) checkSQL() {
	s.t.Helper()
	const query = "SELECT count(DISTINCT key) FROM revisions WHERE CAST(key AS TEXT) LIKE 'old/%'"
	got := s.m.runLimpet("sql", "--data-dir="+s.m.DataDir, query)
	if got.Code != 0 || !strings.Contains(got.Stdout, fmt.Sprint(oldKeys)) {
		s.t.Fatalf("limpet sql: %+v", got)
	}
}

func (s *stallTest) checkNoDamage() {
	s.t.Helper()
	if report, err := os.ReadFile(filepath.Join(s.m.DataDir, "damage.json")); !errors.Is(err, os.ErrNotExist) {
		s.t.Errorf("the stall has counted as damage: %s, %v", report, err)
	}
}
