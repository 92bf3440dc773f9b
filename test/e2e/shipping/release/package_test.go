//go:build linux

package release

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"limpet/test/e2e/harness/proc"
)

// packageVersion is the version in the format of packages.
const packageVersion = "7.8.9~e2e.1"

// commonFiles are the files in every package.
var commonFiles = []string{
	"/etc/limpet/config.yaml", "/usr/bin/limpet", "/usr/lib/limpet/prepare", "/usr/share/bash-completion/completions/limpet",
	"/usr/share/fish/vendor_completions.d/limpet.fish", "/usr/share/man/man1/limpet.1.gz", "/usr/share/man/man1/limpet-server.1.gz", "/var/lib/limpet",
	"/usr/share/limpet/alerts.yaml",
}

func checkFiles(t *testing.T, name string, got []string, more ...string) {
	t.Helper()
	for _, want := range append(slices.Clone(commonFiles), more...) {
		if !slices.Contains(got, want) {
			t.Errorf("%s has no %s, only %q", name, want, got)
		}
	}
}

// requireTool skips a subtest if its tool is missing.
func requireTool(t *testing.T, name string) {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		t.Skipf("%s is missing", name)
	}
}

// TestPackages checks each package with the tool of its distribution. The package test/e2e/shipping/install installs
// those for Debian.
func TestPackages(t *testing.T) {
	r := buildRelease(t)
	for _, a := range selectedArchs() {
		file := r.path(version, a.file())
		t.Run(a.name+".deb", func(t *testing.T) {
			requireTool(t, "dpkg-deb")
			if got, want := commandOutput(t, "", "dpkg-deb", "--showformat=${Package} ${Version} ${Architecture}", "--show", file+".deb"), "limpet "+packageVersion+" "+a.debian(); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			var names []string
			for line := range strings.Lines(commandOutput(t, "", "dpkg-deb", "--contents", file+".deb")) {
				names = append(names, strings.TrimSuffix(strings.TrimPrefix(strings.Fields(line)[5], "."), "/"))
			}
			checkFiles(t, a.file()+".deb", names, "/usr/lib/systemd/system/limpet.service", "/usr/share/doc/limpet/copyright")
			const conffiles = "/etc/limpet/config.yaml\n/etc/needrestart/conf.d/limpet.conf"
			if got := commandOutput(t, "", "dpkg-deb", "--info", file+".deb", "conffiles"); got != conffiles {
				t.Errorf("conffiles: got %q", got)
			}
			unpacked := t.TempDir()
			commandOutput(t, "", "dpkg-deb", "--extract", file+".deb", unpacked)
			if got, want := proc.TreeOf(t, filepath.Join(unpacked, "usr/bin"))["limpet"], proc.TreeOf(t, r.path(version))[a.file()]; got != want {
				t.Errorf("/usr/bin/limpet is %s, want the binary of the release, %s", got, want)
			}
		})
		t.Run(a.name+".rpm", func(t *testing.T) {
			requireTool(t, "rpm")
			arch := map[string]string{
				"amd64": "x86_64", "arm64": "aarch64", "armv6": "armv6hl", "armv7": "armv7hl", "riscv64": "riscv64",
			}[a.name]
			commandOutput(t, "", "rpm", "--checksig", "--nosignature", file+".rpm")
			if got, want := commandOutput(t, "", "rpm", "--query", "--nosignature", "--package", "--queryformat=%{NAME} %{VERSION} %{ARCH} %{LICENSE}", file+".rpm"), "limpet "+packageVersion+" "+arch+" Apache-2.0"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			names := strings.Split(commandOutput(t, "", "rpm", "--query", "--nosignature", "--package", "--list", file+".rpm"), "\n")
			checkFiles(t, a.file()+".rpm", names, "/usr/lib/systemd/system/limpet.service",
				"/usr/lib/systemd/system/limpet-witness.service")
			if got := commandOutput(t, "", "rpm", "--query", "--nosignature", "--package", "--configfiles", file+".rpm"); got != "/etc/limpet/config.yaml" {
				t.Errorf("configuration files: got %q", got)
			}
		})
		t.Run(a.name+".apk", func(t *testing.T) {
			files := apkFiles(t, file+".apk")
			for _, want := range []string{"pkgname = limpet\n", "pkgver = 7.8.9_alpha1\n", "depend = openrc\n"} {
				if !strings.Contains(files[".PKGINFO"], want) {
					t.Errorf(".PKGINFO lacks %q:\n%s", want, files[".PKGINFO"])
				}
			}
			var names []string
			for name := range files {
				names = append(names, "/"+strings.TrimSuffix(name, "/"))
			}
			checkFiles(t, a.file()+".apk", names, "/etc/init.d/limpet", "/etc/logrotate.d/limpet", "/.pre-install", "/.post-install", "/.post-upgrade", "/.pre-deinstall")
			if got := files["etc/init.d/limpet-witness"]; !strings.Contains(got, `command_args="witness"`) {
				t.Errorf("the witness's service of OpenRC is\n%s", got)
			}
			if !strings.Contains(files["etc/init.d/limpet"], `command="/usr/bin/limpet"`) {
				t.Errorf("the service of OpenRC is\n%s", files["etc/init.d/limpet"])
			}
		})
	}
}

// apkFiles reads all segments of a package for Alpine. Each is a separate tar archive, compressed with gzip,
// and only the last one has an end marker.
func apkFiles(t *testing.T, name string) map[string]string {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	files := map[string]string{}
	segments := 0
	for in := bufio.NewReader(f); ; segments++ { // gzip must not read beyond the end of a segment
		if _, err := in.Peek(1); errors.Is(err, io.EOF) {
			break
		}
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			t.Fatal(err)
		}
		unzipped.Multistream(false)
		for all := tar.NewReader(unzipped); ; {
			h, err := all.Next()
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(all)
			if err != nil {
				t.Fatal(err)
			}
			files[h.Name] = string(text)
		}
		if _, err := io.Copy(io.Discard, unzipped); err != nil {
			t.Fatal(err)
		}
	}
	if segments != 2 {
		t.Errorf("%s has %d segments, want control and data", filepath.Base(name), segments)
	}
	return files
}

// TestGoInstall installs limpet with go install from a clone, as in docs/install.md.
func TestGoInstall(t *testing.T) {
	folder := t.TempDir()
	commandOutput(t, "", "git", "clone", "--quiet", repository(t), filepath.Join(folder, "limpet"))
	cmd := exec.CommandContext(t.Context(), "go", "-C", "./limpet", "install", ".")
	cmd.Dir, cmd.Env = folder, append(os.Environ(), "GOBIN="+folder+"/bin", "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	checkMember(t, program{path: folder + "/bin/limpet"}, "go install")
}
