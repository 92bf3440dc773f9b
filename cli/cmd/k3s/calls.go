package k3s

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"limpet/cli/change"
	"limpet/cli/connect"
	"limpet/cli/program"
	"limpet/cluster/report"
	"limpet/internal/platform"
	"limpet/internal/safefile"
)

const thisProgram = "/proc/self/exe"

const (
	callTimeout = 30 * time.Second // for kubectl, and for a write to the member
	readTimeout = 5 * time.Second  // for a read from the member
	etcdTimeout = 3 * time.Second  // for a call of the embedded etcd
)

// command returns a command that ends with this process. It gets no variables that could name another member.
func command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.SysProcAttr = cmp.Or(platform.EndWithParent(), new(syscall.SysProcAttr))
	cmd.SysProcAttr.Setpgid = true                                           // a hang-up must not reach it
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // an import then removes its files
	for _, name := range []string{"PATH", "HOME", "LIMPET_CONFIG_FILE", "K3S_CONFIG_FILE"} {
		if value := os.Getenv(name); value != "" {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	return cmd
}

// runLimpet runs a command of this program that copies all data, and prints its own progress and errors. If that runs
// out of memory, this process can still roll back.
func (b *board) runLimpet(ctx context.Context, out io.Writer, args ...string) error {
	cmd := command(ctx, thisProgram, args...)
	cmd.Env = append(cmd.Env, "INSTALL_LIMPET_STARTS=true") // so it does not say how to start the member
	if program.IsBrief(b.c) {
		cmd.Env = append(cmd.Env, "INSTALL_LIMPET_BRIEF=true")
	}
	var result bytes.Buffer // out may be a terminal that has closed
	cmd.Stdout, cmd.Stderr = &result, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("limpet %s failed: %w", args[0], err)
	}
	_, _ = result.WriteTo(out)
	return nil
}

// dial returns a client that uses neither the user's variables nor a proxy. The caller must close it.
func dial(url string, credentials func() (connect.Credentials, error)) (*clientv3.Client, error) {
	if err := (&connect.Client{Timeout: readTimeout, Remedy: "start its service"}).CheckListening(url); err != nil {
		return nil, err
	}
	direct := []grpc.DialOption{grpc.WithNoProxy()}
	cfg := clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop(), DialOptions: direct}
	cfg.DialKeepAliveTime, cfg.DialKeepAliveTimeout = 2*readTimeout, 2*readTimeout
	if connect.UsesTLS(url) {
		files, err := credentials()
		if err == nil {
			cfg.TLS, err = files.TLSConfig(false)
		}
		if err != nil {
			return nil, err
		}
	}
	return clientv3.New(cfg)
}

// askMember sends a request to the member, with its present settings.
func askMember(ctx context.Context, timeout time.Duration, op clientv3.Op) (resp clientv3.OpResponse, _ error) {
	m, err := connect.FindInstalledMember()
	if m == nil {
		return resp, cmp.Or(err, errors.New("limpet is not installed"))
	}
	client, err := dial(m.Endpoint, m.Credentials)
	if err != nil {
		return resp, err
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return client.Do(ctx, op)
}

func get(ctx context.Context, prefix string, keysOnly bool, options ...clientv3.OpOption) (*pb.RangeResponse, error) {
	if keysOnly {
		options = append(options, clientv3.WithKeysOnly())
	}
	resp, err := askMember(ctx, readTimeout, clientv3.OpGet(prefix, append(options, clientv3.WithPrefix())...))
	return (*pb.RangeResponse)(resp.Get()), err
}

// firstKey asks the member for one key with a prefix that was written at minRev or later.
func firstKey(ctx context.Context, prefix string, minRev int64) (*pb.RangeResponse, error) {
	return get(ctx, prefix, minRev > 0, clientv3.WithLimit(1), clientv3.WithMinModRev(minRev))
}

// listKeys is the k3s.Lister of the member.
func listKeys(ctx context.Context, prefix string, keysOnly bool) ([]*mvccpb.KeyValue, error) {
	found, err := get(ctx, prefix, keysOnly)
	return found.GetKvs(), err
}

// awaitRead repeats a read until the member answers it. One answer does not promise the next: the leader may change.
func (b *board) awaitRead(ctx context.Context, prefix string, keysOnly bool) (found *pb.RangeResponse, err error) {
	err = b.node.Await(ctx, func(*report.Report) error {
		found, err = get(ctx, prefix, keysOnly)
		return err
	})
	return found, err
}

// awaitKeys is listKeys with awaitRead.
func (b *board) awaitKeys(ctx context.Context, prefix string, keysOnly bool) ([]*mvccpb.KeyValue, error) {
	found, err := b.awaitRead(ctx, prefix, keysOnly)
	return found.GetKvs(), err
}

// checkCanStop returns an error if a restart of the member would stop its cluster.
func (b *board) checkCanStop(ctx context.Context) error {
	// Another node's restart is no reason to refuse. This member's restart takes the turn again.
	voter := &change.Voter{Dir: b.member.Config.DataDir, File: b.file}
	defer voter.EndTurn(context.WithoutCancel(ctx))
	verdict, err := voter.CanStopInTurn(ctx, b.c.App.ErrWriter)
	return cmp.Or(err, verdict.Err())
}

// kubectl uses the file that k3s makes for itself, since the place of the user's file is a setting.
func (b *board) kubectl(ctx context.Context, args ...string) (string, error) {
	program := "k3s"
	for _, name := range []string{"/opt/bin/k3s", "/usr/local/bin/k3s", "k3s"} { // sudo's PATH may lack these folders
		if path, err := exec.LookPath(name); err == nil {
			program = path
		}
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	kubectl := []string{"kubectl", "--kubeconfig=" + b.store.ServerFile("cred/admin.kubeconfig")}
	out, err := command(ctx, program, append(kubectl, args...)...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && len(failed.Stderr) > 0 {
		lines := strings.Split(strings.TrimSpace(string(failed.Stderr)), "\n")
		err = errors.New(lines[len(lines)-1])
	}
	return strings.TrimSpace(string(out)), err
}

func startAtBoot(ctx context.Context, name string, starts bool) error {
	// Untested: it changes the machine's services.
	return errors.Join(change.StartAtBoot(ctx, name, starts), syncDisk("/etc"))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// moveIfExists renames a file or a folder durably. What is at the new path gets another name, and is not deleted.
func moveIfExists(from, to string) error {
	if !exists(from) {
		return nil
	}
	if err := moveIfExists(to, to+".old"); err != nil {
		return err
	}
	return errors.Join(os.Rename(from, to), safefile.SyncDir(filepath.Dir(to)), safefile.SyncDir(filepath.Dir(from)))
}

// syncDisk makes all changes on the file system of a path durable.
func syncDisk(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(platform.SyncFileSystem(f), f.Close())
}
