// Package suites runs etcd's own end-to-end tests with limpet in place of etcd.
package suites

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"limpet/test/e2e/harness/proc"
	"limpet/test/e2e/harness/programs"
)

// testsModule is the module with etcd's tests. The go.mod of e2e has its version.
const testsModule = "go.etcd.io/etcd/tests/v3"

// testTimeout is the time limit for each test. Some would wait forever for a line that only etcd logs.
const testTimeout = 2 * time.Minute

// exceptions has the tests that cannot pass, a line each: package, test, reason.
//
//go:embed exceptions.txt
var exceptions string

// usesEtcdutl matches the tests that give etcdutl a snapshot of a member.
var usesEtcdutl = regexp.MustCompile(`^Test(CtlV3(Auth)?Snapshot|Issue6361$)`)

// TestEtcds runs each of etcd's tests in its own process.
func TestEtcds(t *testing.T) {
	if os.Getenv("E2E_LONG") == "" {
		t.Skip("this takes up to half an hour, and needs E2E_LONG=1")
	}
	folder, binDir := copyModule(t), linkPrograms(t)
	for _, pkg := range []string{"common", "e2e"} {
		t.Run(pkg, func(t *testing.T) {
			reasons := exceptionReasons(t, pkg)
			tests := filepath.Join(t.TempDir(), pkg+".test")
			run(t, folder, "go", "test", "-c", "-tags=e2e", "-o", tests, "./"+pkg)
			dir := filepath.Join(folder, pkg) // the tests expect their files in this folder
			for name := range strings.Lines(run(t, dir, tests, "-test.list=^Test", "-bin-dir="+binDir)) {
				name = strings.TrimSpace(name)
				t.Run(name, func(t *testing.T) {
					if reason := reasons[name]; reason != "" {
						t.Skip(reason)
					}
					cmd := exec.CommandContext(t.Context(), tests, "-test.v", "-test.run=^"+name+"$",
						"-test.timeout="+testTimeout.String(), "-bin-dir="+binDir)
					cmd.Dir, cmd.Env = dir, environment(name)
					// The exit code also depends on leaked goroutines, which TestMain checks.
					out, _ := cmd.CombinedOutput()
					if !hasPassed(name, string(out)) {
						t.Errorf("%s", out)
					}
				})
			}
		})
	}
}

// environment returns the variables for one of etcd's tests.
func environment(name string) []string {
	switch {
	case usesEtcdutl.MatchString(name): // the tests pass only variables with etcd's prefixes on
		return append(os.Environ(), "ETCD_SNAPSHOT_FORMAT=etcd")
	case name == "TestWatchDelayForEvent":
		// It allows 150 ms for a put and its event beside large reads. One sync of a shared disk can take longer.
		return append(os.Environ(), "TMPDIR="+programs.FastTempDir())
	}
	return os.Environ()
}

// hasPassed reports whether the output shows that a test has passed. A test that skips itself, or all of its subtests,
// has not passed: it may lack a prerequisite.
func hasPassed(name, out string) bool {
	if strings.Contains(out, "--- SKIP: "+name+"/") && !strings.Contains(out, "--- PASS: "+name+"/") {
		return false
	}
	return strings.Contains(out, "\n--- PASS: "+name+" ")
}

func TestHasPassed(t *testing.T) {
	const passed, subtestSkipped = "--- PASS: TestPut (0.1s)\n", "    --- SKIP: TestPut/TLS (0.0s)\n"
	for name, c := range map[string]struct {
		results string
		want    bool
	}{
		"passed":               {passed, true},
		"one subtest skipped":  {passed + subtestSkipped + "    --- PASS: TestPut/NoTLS (0.1s)\n", true},
		"all subtests skipped": {passed + subtestSkipped, false},
		"skipped":              {"--- SKIP: TestPut (0.0s)\n", false},
		"failed":               {"--- FAIL: TestPut (0.1s)\n    --- PASS: TestPut/NoTLS (0.1s)\n", false},
		"timed out":            {"panic: test timed out after 2m0s\n", false},
		"another test passed":  {"--- PASS: TestPutTwice (0.1s)\n", false},
	} {
		if got := hasPassed("TestPut", "=== RUN   TestPut\n"+c.results); got != c.want {
			t.Errorf("%s: hasPassed returns %t", name, got)
		}
	}
}

// exceptionReasons returns the tests of a package that cannot pass, with the reasons.
func exceptionReasons(t *testing.T, pkg string) map[string]string {
	t.Helper()
	reasons := map[string]string{}
	for line := range strings.Lines(exceptions) {
		words := strings.SplitN(strings.TrimSpace(line), " ", 3)
		if words[0] == "#" || len(words) == 1 {
			continue
		}
		if len(words) < 3 {
			t.Fatalf("exceptions.txt: %q has no reason", line)
		}
		if words[0] == pkg {
			reasons[words[1]] = words[2]
		}
	}
	return reasons
}

// copyModule copies etcd's tests to a temporary folder, because the go command cannot build a downloaded
// module as the main one, and the tests write to their folders.
func copyModule(t *testing.T) string {
	t.Helper()
	run(t, ".", "go", "mod", "download", testsModule) // go list prints no folder before the download
	from := strings.TrimSpace(run(t, ".", "go", "list", "-m", "-f", "{{.Dir}}", testsModule))
	to := filepath.Join(t.TempDir(), "tests")
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(to, "go.mod")
	mod, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	// Remove the replacements by folders of etcd's repository, which do not exist here.
	before, rest, found := strings.Cut(string(mod), "replace (")
	_, after, closed := strings.Cut(rest, "\n)")
	if !found || !closed {
		t.Fatalf("%s has no list of replacements", file)
	}
	if err := os.WriteFile(file, []byte(before+after), 0o600); err != nil {
		t.Fatal(err)
	}
	return to
}

// linkPrograms returns a folder with limpet under the name etcd, and etcd's tools.
func linkPrograms(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, kind := range map[string]proc.Kind{"etcd": proc.Limpet, "etcdctl": proc.Etcdctl, "etcdutl": proc.Etcdutl} {
		if err := os.Symlink(proc.Binary(t, kind), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// run runs a program, which must succeed, and returns its standard output.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod", "GOWORK=off")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(fmt.Errorf("%s %v: %w", name, args, err))
	}
	return string(out)
}
