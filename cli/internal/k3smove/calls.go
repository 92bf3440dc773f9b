package k3smove

import (
	"cmp"
	"context"
	"encoding/json"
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

	"limpet/cli/internal/change"
	"limpet/internal/platform"
	"limpet/safefile"
)

const thisProgram = "/proc/self/exe"

// callTimeout limits one question to the member or to the API server.
const callTimeout = 30 * time.Second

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

func output(ctx context.Context, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := command(ctx, program, args...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && len(failed.Stderr) > 0 {
		lines := strings.Split(strings.TrimSpace(string(failed.Stderr)), "\n")
		err = errors.New(lines[len(lines)-1])
	}
	return strings.TrimSpace(string(out)), err
}

// limpet runs another command of this program, which prints its own progress and errors.
func (b *board) limpet(ctx context.Context, out io.Writer, args ...string) error {
	cmd := command(ctx, thisProgram, args...)
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("limpet %s failed: %w", args[0], err)
	}
	return nil
}

// firstKey asks the member, with its present settings, for one key with a prefix that was written at minRev or later.
func (b *board) firstKey(ctx context.Context, prefix string, minRev int64) (*pb.RangeResponse, error) {
	return get(ctx, prefix, "--limit=1", fmt.Sprint("--min-mod-rev=", minRev), fmt.Sprint("--keys-only=", minRev > 0))
}

// listKeys is the k3s.Lister of the member.
func listKeys(ctx context.Context, prefix string, keysOnly bool) ([]*mvccpb.KeyValue, error) {
	found, err := get(ctx, prefix, fmt.Sprint("--keys-only=", keysOnly))
	return found.GetKvs(), err
}

func get(ctx context.Context, prefix string, flags ...string) (*pb.RangeResponse, error) {
	args := append([]string{"etcdctl", "get", prefix, "--prefix", "--write-out=json"}, flags...)
	text, err := output(ctx, thisProgram, args...)
	if err != nil {
		return nil, err
	}
	found := new(pb.RangeResponse)
	return found, json.Unmarshal([]byte(text), found)
}

// kubectl uses the file that k3s makes for itself, since the place of the user's file is a setting.
func (b *board) kubectl(ctx context.Context, args ...string) (string, error) {
	program := "k3s"
	for _, name := range []string{"/opt/bin/k3s", "/usr/local/bin/k3s", "k3s"} { // sudo's PATH may lack these folders
		if path, err := exec.LookPath(name); err == nil {
			program = path
		}
	}
	kubectl := []string{"kubectl", "--kubeconfig=" + b.store.ServerFile("cred/admin.kubeconfig")}
	return output(ctx, program, append(kubectl, args...)...)
}

func startAtBoot(ctx context.Context, name string, starts bool) error {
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
	return errors.Join(os.Rename(from, to), safefile.SyncDir(filepath.Dir(to)))
}

// syncDisk makes all changes on the file system of a path durable.
func syncDisk(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(platform.SyncFileSystem(f), f.Close())
}
