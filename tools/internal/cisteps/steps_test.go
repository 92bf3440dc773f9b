// Package cisteps answers whether .ci/steps.sh stays red when it must. It runs the script on suites that fail once.
package cisteps

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"limpet/tools/internal/history/historytest"
)

// suite has tests that fail as $HOW says, but only the first time.
const suite = `package suite
import ("os"; "testing")
func once(t *testing.T) {
	how := os.Getenv("HOW")
	if os.Mkdir(t.Name(), 0o700) != nil && how != "always" {
		if how == "skip" { t.Skip() }
		return
	}
	if how == "panic" { panic("boom") }
	if how == "exit" { t.Cleanup(func() { os.Stdout.WriteString("--- FAIL: TestA (0s)\n"); os.Exit(3) }) }
	if how == "crash" { println("SIGSEGV: segmentation violation"); os.Exit(2) }
	t.Error(how)
}
func TestA(t *testing.T) { once(t) }
func TestB(t *testing.T) { once(t) }
func TestC(t *testing.T) { once(t) }
func TestD(t *testing.T) { once(t) }
func TestLostWrite(t *testing.T) { once(t) }
func TestPasses(t *testing.T) {}
func TestParts(t *testing.T) {
	t.Run("good", func(t *testing.T) { t.Log("noise") })
	t.Run("bad", func(t *testing.T) { t.Error("the cause") })
}
`

const secondTries = `# comment

e2e TestA: a cause
e2e TestB: a cause
e2e TestC: a cause
e2e TestD: a cause
e2e TestLostWrite
unit TestA: a cause
`

func TestSecondTriesAreFewAndHaveCauses(t *testing.T) {
	entries := regexp.MustCompile(`(?m)^[^#\n].*`).FindAllString(readFromRoot(t, ".ci/second-tries.txt"), -1)
	if len(entries) > 15 {
		t.Errorf("got %d tests, want at most 15", len(entries))
	}
	withCause := regexp.MustCompile(`^e2e[/\w]* Test\w+: \w`)
	for _, entry := range entries {
		if !withCause.MatchString(entry) {
			t.Errorf("got %q, want a folder, one test and its cause", entry)
		}
	}
}

func TestSteps(t *testing.T) {
	script, err := os.ReadFile("../../../.ci/steps.sh")
	if err != nil {
		t.Fatal(err)
	}
	const one = "tests s go test -run TestA ./e2e"
	for _, c := range []struct {
		name, how, steps string
		green            bool
		tries            int
	}{
		{"passes", "", "tests s go test -run Passes ./e2e", true, 0},
		{"no test", "", "tests s go test -run Nothing ./e2e", false, 0},
		{"missing step", "", "true", false, 0},
		{"late extra step", "", "must s true; SECONDS=4000; leave_out_if_late more-s || must u false", true, 0},
		{"short extra step", "", "must s true; SECONDS=4000; leave_out_if_late more-api || must u false", false, 0},
		{"early extra step", "", "must s true; leave_out_if_late more-s || must u false", false, 0},
		{"late other step", "", "SECONDS=4000; leave_out_if_late s || must s false", false, 0},
		{"no go test", "", "tests s false", false, 0},
		{"timeout", "timeout", one, true, 1},
		{"goes on after green", "timeout", "must q true; stop_if_red; " + one, true, 1},
		{"stops after red", "timeout", "must q false; stop_if_red; " + one, false, 0},
		{"three", "timeout", "tests s go test -run 'Test[ABC]' ./e2e", true, 3},
		{"four", "timeout", "tests s go test -run 'Test[A-D]' ./e2e", false, 0},
		{"four in two steps", "timeout", one + "; tests u go test -run 'Test[BCD]' ./e2e", false, 1},
		{"fails twice", "always", one, false, 1},
		{"skipped the second time", "skip", one, false, 1},
		{"unit test", "timeout", "tests s go test -run TestA ./unit", false, 0},
		{"not listed", "timeout", "tests s go test -run 'TestA|LostWrite' ./e2e", false, 0},
		{"does not compile", "timeout", one + " ./e2e/broken", false, 0},
		{"ends early", "exit", one, false, 0},
		{"panic", "panic", one, false, 0},
		{"crash of the runtime", "crash", one, false, 0},
		{"race", "WARNING: DATA RACE", one, false, 0},
		{"panic of a member", "m1 has crashed: panic: boom", one, false, 0},
		{"fatal error of a member", "m1 has crashed: fatal error: concurrent map writes", one, false, 0},
		{"subtest", "", "tests s go test -run TestParts ./e2e", false, 0},
		{"verdict", "violation: not linearizable", one, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			historytest.Write(t, root, map[string]string{
				"go.mod":               "module limpet\ngo 1.26\n",
				".ci/steps.sh":         string(script),
				".ci/second-tries.txt": secondTries,
				"e2e/s_test.go":        suite,
				"unit/s_test.go":       suite,
				"e2e/broken/s_test.go": "package broken\nvar _ int = \"\"\n",
			})
			cmd := exec.Command("bash", "-euo", "pipefail", "-c", fmt.Sprintf(". .ci/steps.sh; %s; finish s", c.steps))
			cmd.Dir = root
			cmd.Env = append(os.Environ(), "HOW="+c.how, "GOFLAGS=-trimpath -count=1", "CGO_ENABLED=0")
			out, err := cmd.CombinedOutput()
			_, table, finished := strings.Cut(string(out), "\nstep ")
			table, _, _ = strings.Cut(table, "\nall ")
			tries := strings.Count(table, "\nsecond try of e2e.Test")
			if !finished || (err == nil) != c.green || tries != c.tries {
				t.Errorf("got %v, %d second tries; want green = %v, %d\n%s", err, tries, c.green, c.tries, out)
			}
			if c.how == "crash" && !strings.Contains(string(out), "SIGSEGV") {
				t.Errorf("the output does not say why the step has failed:\n%s", out)
			}
			hasOnlyCause := strings.Contains(string(out), "the cause") && !strings.Contains(string(out), "noise")
			if c.name == "subtest" && !hasOnlyCause {
				t.Errorf("want only the output of the subtest that has failed:\n%s", out)
			}
		})
	}
}
