package stories

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var broken = flag.Bool("broken", false, "compile each broken build, and run the stories on it")

// brokenBuilds has changes of one line, by which limpet breaks a promise.
var brokenBuilds = []struct {
	name, file string
	old, new   string // old must be in the file exactly once
}{
	{
		"a follower reads without asking the leader", "raftfsm/reads.go",
		"	if n.ReadsLocally() {\n", "	if n.ReadsLocally() || !n.leading.Load() {\n",
	},
	{
		"a read does not wait for the newest entry", "raftfsm/reads.go",
		"WaitApplied(n.ctx, index)", "WaitApplied(n.ctx, index-1)",
	},
	{
		"a restart applies entries again", "sqlstore/diskwriter.go",
		"d.at.floor = rev, applied, floor", "d.at.floor = rev, applied-min(applied, 5), floor",
	},
	{
		"a watcher misses events", "watch/watcher.go",
		"rev <= w.lastNoted {", "rev <= w.lastNoted || rev%10 == 0 {",
	},
	{
		"a watcher gets only its first event", "watch/watcher.go",
		"rev <= w.lastNoted {", "w.lastNoted != 0 {",
	},
	{
		"the witness votes for a board that is behind", "witness/voter.go",
		"upToDate := v.store.isCoveredBy(from.ID, req.At)", "upToDate := true",
	},
	{
		"a leader whose disk hangs leads for ever", "raftfsm/leadership.go",
		"n.logs.CurrentWriteTime() > stallTimeouts*n.cfg.ElectionTimeout", "false",
	},
}

// TestBrokenBuilds checks that the stories find the fault of each broken build. Without -broken it only checks that
// the lines to change still exist.
func TestBrokenBuilds(t *testing.T) {
	for _, b := range brokenBuilds {
		t.Run(b.name, func(t *testing.T) {
			file, err := filepath.Abs(filepath.Join("..", "..", b.file))
			if err != nil {
				t.Fatal(err)
			}
			source, err := os.ReadFile(file)
			if n := strings.Count(string(source), b.old); n != 1 {
				t.Fatalf("%s has %q %d times (%v), want once: choose the line to break again", b.file, b.old, n, err)
			}
			if *broken {
				wantViolation(t, file, strings.Replace(string(source), b.old, b.new, 1))
			}
		})
	}
}

// wantViolation runs the stories with another source of one file, until the first one fails.
func wantViolation(t *testing.T, file, source string) {
	changed, overlay := filepath.Join(t.TempDir(), "changed.go"), filepath.Join(t.TempDir(), "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {file: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{changed: []byte(source), overlay: list} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-count=1", "-failfast",
		"-run", "TestStories", ".", "-seeds=1000")
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // for the logs of the story that fails
	out, _ := cmd.CombinedOutput()
	var seed string
	for line := range strings.Lines(string(out)) {
		if _, name, isHead := strings.Cut(line, "--- FAIL: TestStories/"); isHead {
			seed, _, _ = strings.Cut(name, " ")
		}
		if _, verdict, found := strings.Cut(line, violationText); found {
			t.Logf("found by %s: %s", seed, strings.TrimSpace(verdict))
			return
		}
	}
	t.Errorf("no story has found a violation:\n%s", out)
}
