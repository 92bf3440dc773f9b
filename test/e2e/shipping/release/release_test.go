//go:build linux

package release

import (
	"bufio"
	"context"
	"debug/elf"
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"limpet/test/e2e/harness/proc"
)

const (
	version = "v7.8.9-e2e.1"

	// A build without a cache takes minutes, also because the machine may be busy.
	buildTimeout = 30 * time.Minute
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) { built.remove(); os.Exit(code) }))
}

// arch is an architecture for which releases are built.
type arch struct {
	name     string // in file names
	platform string // of an image
	goarch   string
	emulator string // with the oldest processor that the build is for
	machine  elf.Machine
}

var archs = []arch{
	{"amd64", "linux/amd64", "amd64", "qemu-x86_64", elf.EM_X86_64},
	{"arm64", "linux/arm64", "arm64", "qemu-aarch64", elf.EM_AARCH64},
	{"armv6", "linux/arm/v6", "arm", "qemu-arm -cpu arm1176", elf.EM_ARM},
	{"armv7", "linux/arm/v7", "arm", "qemu-arm -cpu cortex-a8", elf.EM_ARM},
	{"riscv64", "linux/riscv64", "riscv64", "qemu-riscv64", elf.EM_RISCV},
}

// witnessArchs have only the small build. These processors have no floating point.
var witnessArchs = []arch{
	{"armv5", "", "arm", "qemu-arm -cpu arm926,vfp=off", elf.EM_ARM},
	{"mips", "", "mips", "qemu-mips -cpu 24Kc", elf.EM_MIPS},
	{"mipsle", "", "mipsle", "qemu-mipsel -cpu 24Kc", elf.EM_MIPS},
}

func (a arch) native() bool { return a.goarch == runtime.GOARCH }

func (a arch) file() string { return "limpet-linux-" + a.name }

func (a arch) witnessFile() string { return "limpet-witness-linux-" + a.name }

// debian returns Debian's name of the architecture.
func (a arch) debian() string {
	if a.goarch == "arm" {
		return "armhf"
	}
	return a.name
}

// selectedArchs returns the architectures to test: those in E2E_ARCH, or all with E2E_LONG=1, or the
// machine's own.
func selectedArchs() []arch { return selectFrom(archs) }

// selectedWitnessArchs is the same for the small build. By default it also has mips, whose program is the largest,
// and which alone is big-endian.
func selectedWitnessArchs() []arch { return selectFrom(slices.Concat(archs, witnessArchs)) }

func selectFrom(all []arch) []arch {
	named := os.Getenv("E2E_ARCH")
	return slices.DeleteFunc(slices.Clone(all), func(a arch) bool {
		switch {
		case named != "":
			return !slices.Contains(strings.Split(named, ","), a.name)
		case longTests():
			return false
		default:
			return !a.native() && a.name != "mips"
		}
	})
}

func longTests() bool { return os.Getenv("E2E_LONG") == "1" }

// built is the release that all tests of the process share.
var built struct {
	releaseFolder
	once sync.Once
	err  error
}

// releaseFolder is the folder with the releases.
type releaseFolder struct{ dist string }

func (f releaseFolder) path(elem ...string) string {
	return filepath.Join(append([]string{f.dist}, elem...)...)
}

func (f releaseFolder) remove() { _ = os.RemoveAll(f.dist) }

// buildRelease returns the shared release. The first call builds it.
func buildRelease(t *testing.T) releaseFolder {
	t.Helper()
	if len(selectedArchs()) == 0 {
		t.Skipf("no release for %s, or for E2E_ARCH", runtime.GOARCH)
	}
	built.once.Do(func() {
		if built.dist, built.err = os.MkdirTemp("", "limpet-release-"); built.err == nil {
			built.err = makeRelease(repository(t), built.dist, selectedWitnessArchs())
		}
	})
	if built.err != nil {
		t.Fatalf("make release: %v", built.err)
	}
	return built.releaseFolder
}

// makeRelease runs make release.
func makeRelease(repo, dist string, of []arch, env ...string) error {
	var names []string
	for _, a := range of {
		names = append(names, a.name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), buildTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "make", "release", "VERSION="+version, "DIST="+dist, "ARCH="+strings.Join(names, ","))
	cmd.Dir, cmd.Env = repo, append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

func repository(t *testing.T) string {
	t.Helper()
	return commandOutput(t, "", "git", "rev-parse", "--show-toplevel")
}

// commandOutput runs a command, which must succeed, and returns its output.
func commandOutput(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// TestFolder checks that the folder has exactly the files that install.sh and mirrors need.
func TestFolder(t *testing.T) {
	r := buildRelease(t)
	installer := exists(filepath.Join(repository(t), "install.sh"))
	all := []string{"channels/stable", "dists/stable/Release"}
	if installer {
		all = append(all, "install.sh")
	}
	summed := []string{"Dockerfile", "alerts.yaml", "limpet-chart.tgz", "limpet-image.tar", "limpet-oci.tar"}
	if installer {
		summed = append(summed, "install.sh")
	}
	for _, a := range selectedArchs() {
		summed = append(summed, a.file(), a.file()+".cdx.json", a.file()+".deb", a.file()+".rpm", a.file()+".apk")
		all = append(all, version+"/"+a.file()+".sha256")
		for _, name := range []string{"Packages", "Packages.gz"} {
			all = append(all, "dists/stable/main/binary-"+a.debian()+"/"+name)
		}
	}
	for _, a := range selectedWitnessArchs() {
		summed = append(summed, a.witnessFile(), a.witnessFile()+".cdx.json")
		all = append(all, version+"/"+a.witnessFile()+".sha256")
	}
	for _, name := range summed {
		all = append(all, version+"/"+name)
	}
	all = append(all, version+"/sha256sums.txt")
	slices.Sort(all)
	all = slices.Compact(all) // two architectures are armhf
	slices.Sort(summed)

	var got []string
	for name := range proc.TreeOf(t, r.dist) {
		if info, err := os.Stat(r.path(name)); err != nil || !info.IsDir() {
			got = append(got, name)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, all) {
		t.Errorf("files: got\n%q\nwant\n%q", got, all)
	}
	if text, err := os.ReadFile(r.path("channels/stable")); err != nil || string(text) != version+"\n" {
		t.Errorf("channels/stable: got %q, %v, want %q", text, err, version+"\n")
	}
	if got := checksumNames(t, r.path(version, "sha256sums.txt")); !slices.Equal(got, summed) {
		t.Errorf("sha256sums.txt lists\n%q\nwant\n%q", got, summed)
	}
	commandOutput(t, r.path(version), "sha256sum", "--check", "--strict", "--quiet", "sha256sums.txt")
	for _, a := range selectedArchs() {
		if got := checksumNames(t, r.path(version, a.file()+".sha256")); !slices.Equal(got, []string{a.file()}) {
			t.Errorf("%s.sha256 lists %q, want the binary", a.file(), got)
		}
		commandOutput(t, r.path(version), "sha256sum", "--check", "--strict", "--quiet", a.file()+".sha256")
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// checksumNames returns the file names in the output of sha256sum.
func checksumNames(t *testing.T, path string) (names []string) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		_, name, _ := strings.Cut(lines.Text(), "  ")
		names = append(names, name)
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return names
}

// TestBinary checks each program's header: it must be for the right processor, static and stripped. The small build
// also has a limit of its size.
func TestBinary(t *testing.T) {
	r := buildRelease(t)
	for _, a := range selectedArchs() {
		checkBinary(t, r, a, a.file(), math.MaxInt64)
	}
	for _, a := range selectedWitnessArchs() {
		checkBinary(t, r, a, a.witnessFile(), maxWitnessSize)
	}
}

func checkBinary(t *testing.T, r releaseFolder, a arch, name string, limit int64) {
	path := r.path(version, name)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > limit || info.Mode().Perm() != 0o755 {
		t.Errorf("%s: got %d bytes of mode %v, want at most %d of 0755", name, info.Size(), info.Mode(), limit)
	}
	f, err := elf.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Machine != a.machine {
		t.Errorf("%s is for %v, want %v", name, f.Machine, a.machine)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC {
			t.Errorf("%s has a segment %v: it is not static", name, p.Type)
		}
	}
	if f.Section(".symtab") != nil || f.Section(".debug_info") != nil {
		t.Errorf("%s is not stripped", name)
	}
}

// TestSBOM checks that the SBOM has the program's main modules, with versions, hashes and licenses.
func TestSBOM(t *testing.T) {
	r := buildRelease(t)
	for _, a := range selectedArchs() {
		text, err := os.ReadFile(r.path(version, a.file()+".cdx.json"))
		if err != nil {
			t.Fatal(err)
		}
		type component struct {
			Name, Version string
			Hashes        []struct{ Alg, Content string }
			Evidence      struct{ Licenses []any }
		}
		var bom struct {
			BOMFormat  string
			Metadata   struct{ Component component }
			Components []component
		}
		if err := json.Unmarshal(text, &bom); err != nil {
			t.Fatal(err)
		}
		if m := bom.Metadata.Component; bom.BOMFormat != "CycloneDX" || m.Name != "limpet" || m.Version != version {
			t.Errorf("%s: got %s of %s %s, want CycloneDX of limpet %s", a.file(), bom.BOMFormat, m.Name, m.Version, version)
		}
		for _, module := range []string{"std", "modernc.org/sqlite", "github.com/hashicorp/raft", "go.etcd.io/etcd/etcdctl/v3"} {
			i := slices.IndexFunc(bom.Components, func(c component) bool { return c.Name == module })
			switch {
			case i < 0:
				t.Errorf("%s: no %s", a.file(), module)
			case module == "std":
			case bom.Components[i].Version == "" || len(bom.Components[i].Hashes) == 0 || len(bom.Components[i].Evidence.Licenses) == 0:
				t.Errorf("%s: got %+v, want a version, a hash and a license", a.file(), bom.Components[i])
			}
		}
	}
}

// TestReproducible builds the release in two folders with different names. All files must be equal, including
// their times and modes. With E2E_LONG=1, each build has its own cache.
func TestReproducible(t *testing.T) {
	var first string
	// With uncommitted changes, the version has the suffix -dirty, which a clone lacks.
	if !longTests() && commandOutput(t, "", "git", "status", "--porcelain") == "" {
		first = buildRelease(t).dist
	} else {
		first = releaseOfClone(t, "a")
	}
	one, other := releaseTree(t, first), releaseTree(t, releaseOfClone(t, "a-longer/name"))
	for path, was := range one {
		if is := other[path]; is != was {
			t.Errorf("%s: got %s in one folder, %s in the other", path, was, is)
		}
	}
	if len(one) != len(other) {
		t.Errorf("got %d files in one folder, %d in the other", len(one), len(other))
	}
}

// releaseOfClone builds the release in a new clone, and returns its folder.
func releaseOfClone(t *testing.T, name string) (dist string) {
	t.Helper()
	folder := filepath.Join(t.TempDir(), name)
	clone, dist := filepath.Join(folder, "limpet"), filepath.Join(folder, "dist")
	commandOutput(t, "", "git", "clone", "--quiet", repository(t), clone)
	var env []string
	if longTests() {
		cache := filepath.Join(folder, "cache")
		env = []string{"GOCACHE=" + cache}
		defer func() { _ = os.RemoveAll(cache) }()
	}
	if err := makeRelease(clone, dist, selectedWitnessArchs(), env...); err != nil {
		t.Fatalf("make release in %s: %v", clone, err)
	}
	return dist
}

// releaseTree returns the files of a release folder. Those of the release itself include their times.
func releaseTree(t *testing.T, dist string) proc.Tree {
	t.Helper()
	tree := proc.TreeOf(t, dist)
	delete(tree, ".") // its mode depends on who created it
	for path := range tree {
		info, err := os.Lstat(filepath.Join(dist, path))
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(path, version+"/") { // the other files change with each release
			tree[path] += " of " + info.ModTime().UTC().Format(time.RFC3339)
		}
	}
	return tree
}
