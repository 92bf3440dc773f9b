package cisteps

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"limpet/tools/history/historytest"
)

// threeParts takes the place of .ci/full.sh. The part b fails while the file "fault" exists.
const threeParts = `without_root=(a b c)
part_a() { must a true; }
part_b() { must b test ! -e fault; stop_if_red; }
part_c() { must c true; [ -z "${INTERRUPT:-}" ] || kill $$; }
`

// checkout is a repository with the real .ci/run, and threeParts.
type checkout struct {
	t    *testing.T
	root string
}

func newCheckout(t *testing.T) checkout {
	c := checkout{t: t, root: t.TempDir()}
	c.commit(map[string]string{
		".ci/run":         readFromRoot(t, ".ci/run"),
		".ci/steps.sh":    readFromRoot(t, ".ci/steps.sh"),
		".ci/results.sh":  readFromRoot(t, ".ci/results.sh"),
		".ci/full.sh":     threeParts,
		".ci/first.sh":    "first_tier() { must first true; }\n",
		".ci/packages.sh": "true\n",
		".ci/results.txt": "gone 12345678 1 FAILED\n",
		"Makefile":        "all:\n\t$(GO)\n",
	})
	return c
}

// commit returns the hash of the new commit, as the table has it.
func (c checkout) commit(files map[string]string) string {
	return historytest.Commit(c.t, c.root, files)[:8]
}

// release records a commit as the last release.
func (c checkout) release(commit string) string {
	return c.commit(map[string]string{"docs/schema.md": "| v0.1.0 | " + commit + " | data |\n"})
}

// run runs .ci/run, and checks whether it succeeds.
func (c checkout) run(succeeds bool, args ...string) string {
	c.t.Helper()
	out, err := exec.Command("bash", append([]string{filepath.Join(c.root, ".ci/run")}, args...)...).CombinedOutput()
	if (err == nil) != succeeds {
		c.t.Fatalf(".ci/run %q: got the error %v, want success: %t\n%s", args, err, succeeds, out)
	}
	return string(out)
}

// wantRows compares the table, without its head and its minutes.
func (c checkout) wantRows(want ...string) {
	c.t.Helper()
	table, err := os.ReadFile(filepath.Join(c.root, ".ci/results.txt"))
	if err != nil {
		c.t.Fatal(err)
	}

	var got []string
	for _, line := range strings.Split(strings.TrimSpace(string(table)), "\n")[2:] {
		fields := strings.Fields(line)
		got = append(got, fields[0]+" "+fields[1]+" "+fields[3])
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		c.t.Errorf("got the rows %q, want %q", got, want)
	}
}

func TestPartWritesItsRow(t *testing.T) {
	c := newCheckout(t)
	commit := c.commit(map[string]string{"fault": "x"})

	c.run(true, "full", "a")
	c.wantRows("a "+commit+" passed", "b - -", "c - -")

	c.run(false, "full", "b")
	c.wantRows("a "+commit+" passed", "b "+commit+" FAILED", "c - -")
}

func TestOtherRunsWriteNoRow(t *testing.T) {
	c := newCheckout(t)
	commit := c.commit(map[string]string{"code": "1"})
	c.run(true, "full", "a")

	c.run(true)
	c.run(false, "full", "")
	c.run(false, "full", "gone")
	t.Setenv("INTERRUPT", "1")
	c.run(false, "full", "c")

	historytest.Write(t, c.root, map[string]string{"code": "2"})
	if out := c.run(true, "full", "b"); !strings.Contains(out, "not committed") {
		t.Errorf("the run does not say why it writes no row:\n%s", out)
	}
	c.wantRows("a "+commit+" passed", "b - -", "c - -")
}

func TestNextIsRedOrOldest(t *testing.T) {
	c := newCheckout(t)
	c.run(true, "full", "c")
	older := c.commit(map[string]string{"code": "1"})
	c.run(true, "full", "a")
	faulty := c.commit(map[string]string{"fault": "x"})

	c.run(false, "full", "next") // b has never run
	c.run(false, "full", "next") // b is red, although c is older
	mended := c.commit(map[string]string{"fault": ""})
	if out := c.run(false, "due"); !strings.Contains(out, "b has failed at "+faulty) {
		t.Errorf("the red part is not named:\n%s", out)
	}

	c.run(true, "full", "next")
	c.run(true, "full", "next")
	c.wantRows("a "+older+" passed", "b "+mended+" passed", "c "+mended+" passed")
}

func TestPartsAreDueAfterARelease(t *testing.T) {
	c := newCheckout(t)
	released := c.commit(map[string]string{"code": "1"})
	c.run(true, "full", "a")
	c.release(released)
	c.run(true, "full", "b")

	want := "a has not run since the last release\nc has not run since the last release\nA release needs"
	if out := c.run(false, "due"); !strings.HasPrefix(out, want) {
		t.Errorf("got\n%s\nwant\n%s", out, want)
	}

	c.run(true, "full", "next")
	c.run(true, "full", "next")
	if out := c.run(true, "due"); out != "" {
		t.Errorf("got %q, want no part", out)
	}
}
