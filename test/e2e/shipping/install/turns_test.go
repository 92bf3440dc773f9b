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

// The tests in this file run a command on all voters at once, as a playbook does.

const (
	waitsForTurn = "limpet: waiting, since"
	rootPassword = "secret"
)

// onAll runs a script on all machines at once, and returns their outputs. Each must succeed.
func onAll(all []*Machine, script string) (said string) {
	var scripts []*Script
	for _, m := range all {
		scripts = append(scripts, m.Start("all at once", script))
	}
	for _, s := range scripts {
		said += s.MustSucceed()
	}
	return said
}

// absence is a time in which the service of a machine was stopping, stopped or starting, by the clock of the journal.
type absence struct {
	machine  string
	from, to float64
}

// absences returns those that have ended.
func (m *Machine) absences() (all []absence) {
	m.t.Helper()
	var from float64
	journal := m.Must("journalctl --sync; journalctl -o short-unix -u limpet -u limpet-witness _PID=1")
	for line := range strings.Lines(journal) {
		var at float64
		if _, err := fmt.Sscan(line, &at); err != nil {
			continue
		}
		if strings.Contains(line, ": Stopping ") {
			from = at
		} else if strings.Contains(line, ": Started ") && from != 0 {
			all = append(all, absence{m.Name(), from, at})
			from = 0
		}
	}
	return all
}

// restartAll is onAll for a script that restarts each service once. No two services may be away at the same time.
func restartAll(t *testing.T, all []*Machine, script string) {
	t.Helper()
	var earlier []int
	for _, m := range all {
		earlier = append(earlier, len(m.absences()))
	}
	said := onAll(all, script)

	var restarts []absence
	for i, m := range all {
		restarts = append(restarts, m.absences()[earlier[i]:]...)
	}
	slices.SortFunc(restarts, func(a, b absence) int { return cmp.Compare(a.from, b.from) })
	t.Logf("%s: %v\n%s", script, restarts, said)

	if len(restarts) != len(all) {
		t.Fatalf("%s: got %d restarts, want one on each machine", script, len(restarts))
	}
	for i, next := range restarts[1:] {
		if next.from < restarts[i].to {
			t.Errorf("%s: %s stopped before %s was back", script, next.machine, restarts[i].machine)
		}
	}
}

// startRequests has etcd's client write and read through the boards' plain local ports until the test ends. No request
// may fail. user may be empty.
func startRequests(t *testing.T, boards []*Machine, user string) (stop func()) {
	t.Helper()
	cfg := clientv3.Config{Logger: zap.NewNop(), Username: user, Password: rootPassword}
	for _, m := range boards {
		cfg.Endpoints = append(cfg.Endpoints, m.Addr(clientPort))
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		i := slices.Index(cfg.Endpoints, address)
		return boards[i].DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", clientPort))
	}
	cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)}
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-done:
				t.Logf("%d puts and gets", n)
				return
			case <-time.After(20 * time.Millisecond):
			}
			if err := putAndGet(t.Context(), client, fmt.Sprint(n)); err != nil {
				t.Errorf("request %d: %v", n, err)
			}
		}
	})
	stop = sync.OnceFunc(func() {
		close(done)
		wg.Wait()
		_ = client.Close() // it returns the error of its context
	})
	t.Cleanup(stop)
	return stop
}

func putAndGet(ctx context.Context, client *clientv3.Client, value string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if _, err := client.Put(ctx, "counter", value); err != nil {
		return err
	}

	got, err := client.Get(ctx, "counter")
	if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value) {
		return fmt.Errorf("got %v, want the value %s", got.Kvs, value)
	}
	return err
}

// TestAllAtOnce upgrades all nodes from the last release, changes a setting on all, and uninstalls all.
func TestAllAtOnce(t *testing.T) {
	t.Parallel()
	all := newPlainBoards(t, 3)
	installRelease(releases.Last(), all, nil)
	stop := startRequests(t, all, "")

	restartAll(t, all, "sh /root/here/install.sh")
	restartAll(t, all, "limpet config set --restart --max-txn-ops 256")
	if said := onAll(all, "sh /root/here/install.sh"); strings.Contains(said, waitsForTurn) {
		t.Errorf("runs that change nothing have waited:\n%s", said)
	}

	// A script of the owner's.
	all[0].Must("limpet member can-stop --take-turn 30m")
	second := all[1].Start("can-stop", "limpet member can-stop --take-turn 30s")
	all[1].Eventually("the second node waits", func() error {
		if !strings.Contains(second.Log.Text(), waitsForTurn+" "+all[0].Name()) {
			return fmt.Errorf("got %q", second.Log.Text())
		}
		return nil
	})
	all[0].Must("systemctl restart limpet")
	second.MustSucceed()
	all[1].Must("systemctl restart limpet")

	// A run that fails leaves no turn.
	const typo = "--listen-client-urls https://127.0.0.1:2379 --cert-file /typo --key-file /typo"
	all[2].Start("install.sh", "sh /root/here/install.sh "+typo).MustFail("would not start again")
	all[2].waitOutput("etcdctl lease list", "found 0 leases")
	stop()

	checkSays(t, onAll(all[1:], "limpet-uninstall.sh"), "has left the cluster")
	all[0].waitMembers(1)
}

func TestAllAtOnceWithWitness(t *testing.T) {
	t.Parallel()
	all := newPlainBoards(t, 3)
	installRelease(releases.Last(), all[:2], all[2])
	startRequests(t, all[:2], "")

	restartAll(t, all, "sh /root/here/install.sh")
	restartAll(t, all, "INSTALL_LIMPET_FORCE_RESTART=true sh /root/here/install.sh")
}

// TestAllAtOnceWithLogin has a client port on which the commands cannot log in.
func TestAllAtOnceWithLogin(t *testing.T) {
	t.Parallel()
	all := newPlainBoards(t, 3)
	installRelease(releases.Last(), all, nil)
	all[0].Must("etcdctl user add root:" + rootPassword + " && etcdctl auth enable")
	startRequests(t, all, "root")

	restartAll(t, all, "sh /root/here/install.sh")
	restartAll(t, all, "limpet config set --restart --max-txn-ops 256")
}

// TestAllAtOnceWithPackages has the Debian package take over all nodes. needrestart restarts services without asking,
// as on Ubuntu Server.
func TestAllAtOnceWithPackages(t *testing.T) {
	t.Parallel()
	skipUnlessLong(t)
	install, _, _, _ := packageBlocks(t)
	n, all := newMachines(t, 3, downloadPackages(t, "--no-install-recommends", "needrestart"))
	from := newMirror(t, n)
	installRelease(releases.Last(), all, nil)
	all[0].offerPackages()
	all[0].apt("install -y --no-install-recommends needrestart")
	all[0].Write("/etc/needrestart/conf.d/00-ubuntu.conf", "$nrconf{restart} = 'a';\n", 0o644)

	addRepository, _, _ := strings.Cut(install, "sudo apt-get install")
	for _, m := range all {
		m.useOnlyMirror()
		m.runGuideText(from, addRepository)
	}
	stop := startRequests(t, all, "")
	restartAll(t, all, "DEBIAN_FRONTEND=noninteractive apt-get install -y limpet </dev/null")
	stop()

	all[2].Must("systemctl stop limpet")
	pid := all[0].pid("limpet")
	checkSays(t, all[0].apt("install -y --reinstall limpet"), "was not restarted")
	checkSays(t, all[0].Must("needrestart -l 2>&1"), "deferred", "limpet.service")
	if got := all[0].pid("limpet"); got != pid {
		t.Errorf("the member was restarted: process %s, was %s", got, pid)
	}

	all[2].Must("systemctl start limpet")
	all[0].mustRestartOnce("needrestart without the package's rule", func() {
		all[0].Must("rm /etc/needrestart/conf.d/limpet.conf && needrestart -l")
	})
}
