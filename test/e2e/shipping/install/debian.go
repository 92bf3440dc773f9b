//go:build linux

package install

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	suite          = "bookworm"
	archive        = "http://deb.debian.org/debian" // debootstrap's default
	debianDeadline = 20 * time.Minute               // to download and unpack it
)

// debianVariant is a Debian with certain packages in addition to the smallest set.
type debianVariant struct {
	packages []string
	without  string // a package to leave out, because it conflicts with OpenRC
	init     string // the program to boot; empty for /sbin/init
}

var (
	withSystemd = debianVariant{packages: []string{"systemd", "systemd-sysv", "dbus", "iproute2", "procps", "curl", "wget", "busybox", "ca-certificates", "make", "strace", "sudo"}}
	withOpenRC  = debianVariant{packages: []string{"openrc", "iproute2", "procps", "curl", "busybox", "ca-certificates"}, without: "sysv-rc", init: "/sbin/openrc-init"}
)

// requirePrograms skips a test unless it runs as root and finds the programs.
func requirePrograms(t testing.TB, programs ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("root is needed to boot machines")
	}
	from := map[string]string{"systemd-nspawn": "systemd-container", "unshare": "util-linux", "nsenter": "util-linux"}
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			name := from[p]
			if name == "" {
				name = p
			}
			t.Skipf("%s is missing: install the Debian package %s", p, name)
		}
	}
}

// debianRoot returns the folder with a root file system, which must not be written to. The first call builds
// it, which takes minutes.
func debianRoot(t testing.TB, f debianVariant) string {
	t.Helper()
	requirePrograms(t, "debootstrap", "unshare")
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	folder := filepath.Join(cache, "limpet-e2e")
	root := filepath.Join(folder, f.folderName())
	if _, err := os.Stat(root); err == nil { // without the lock, which the build of another variant holds for minutes
		return root
	}

	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	lock, err := os.OpenFile(filepath.Join(folder, "debian.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close() // releases the lock
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(root); err == nil { // another test has built it meanwhile
		return root
	}
	if err := checkDebianArchive(); err != nil {
		t.Skipf("no Debian to boot yet, and its packages cannot be downloaded: %v", err)
	}
	if err := debootstrap(f, root+".new"); err != nil {
		t.Fatalf("build the Debian for the machines: %v", err)
	}
	if err := os.Rename(root+".new", root); err != nil {
		t.Fatal(err)
	}
	return root
}

// checkDebianArchive returns an error if the archive of Debian's packages cannot be reached.
func checkDebianArchive() error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, archive+"/dists/"+suite+"/Release", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer http.DefaultClient.CloseIdleConnections()
	if err := resp.Body.Close(); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", req.URL, resp.Status)
	}
	return nil
}

// folderName returns a name that depends on the packages.
func (f debianVariant) folderName() string {
	sum := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(f.packages)), ",")))
	return fmt.Sprintf("debian-%s-%x", suite, sum[:6])
}

// debootstrap fills folder and syncs it to the disk. It runs in a mount namespace of its own, so that its
// mounts end with it.
func debootstrap(f debianVariant, folder string) error {
	if err := os.RemoveAll(folder); err != nil { // left by an interrupted run
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), debianDeadline)
	defer cancel()
	args := []string{"--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"debootstrap", "--variant=minbase", "--include=" + strings.Join(f.packages, ",")}
	if f.without != "" {
		args = append(args, "--exclude="+f.without)
	}
	cmd := exec.CommandContext(ctx, "unshare", append(args, suite, folder, archive)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, lastLines(string(out), 20))
	}
	// Each machine has its own name, resolver and machine ID.
	for _, path := range []string{"etc/hostname", "etc/resolv.conf", "var/cache/apt/archives"} {
		if err := os.RemoveAll(filepath.Join(folder, path)); err != nil {
			return err
		}
	}
	for path, text := range map[string]string{"etc/machine-id": "", "etc/hosts": "127.0.0.1 localhost\n::1 localhost\n"} {
		if err := os.WriteFile(filepath.Join(folder, path), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if f.init != "" {
		if err := os.Symlink(f.init, filepath.Join(folder, "sbin/init")); err != nil {
			return err
		}
	}
	dir, err := os.Open(folder)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
