package memory

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"limpet/e2e/proc"
)

const mib = 1 << 20

// size is the cap of each member, and the factor for the load.
type size struct{ capMiB, times int }

// atSizes runs a test with the plain load under one cap, or with E2E_LONG at all sizes.
func atSizes(t *testing.T, capMiB int, test func(*testing.T, size)) {
	if os.Geteuid() != 0 {
		t.Skip("a memory cap needs root")
	}
	sizes := []size{{capMiB, 1}}
	if os.Getenv("E2E_LONG") != "" {
		sizes = []size{{64, 1}, {128, 1}, {256, 1}, {64, 10}, {128, 10}, {256, 10}}
	}
	for _, s := range sizes {
		t.Run(fmt.Sprintf("%dMiB/x%d", s.capMiB, s.times), func(t *testing.T) { test(t, s) })
	}
}

// groupFiles has the names that differ between the versions of control groups.
type groupFiles struct {
	limit, swap string // 0 in swap turns it off
	events      string // has the count oom_kill
	anonymous   string // a line of memory.stat
}

var (
	version1 = groupFiles{"memory.limit_in_bytes", "memory.swappiness", "memory.oom_control", "rss"}
	version2 = groupFiles{"memory.max", "memory.swap.max", "memory.events", "anon"}
)

// memoryCap is a control group that limits the memory of its processes.
type memoryCap struct {
	files  groupFiles
	folder string
}

// newMemoryCap creates a group, which is removed when the test ends. The test fails if the kernel has killed a
// process in it.
//
// With version 1 the group is below that of the test. With version 2 it is below the root, since a group with
// processes cannot limit its children.
func newMemoryCap(t *testing.T, bytes int) *memoryCap {
	own, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	c, parent := &memoryCap{files: version2}, "/sys/fs/cgroup"
	if _, rest, found := strings.Cut(string(own), ":memory:"); found {
		path, _, _ := strings.Cut(rest, "\n")
		c.files, parent = version1, "/sys/fs/cgroup/memory"+path
	}
	if c.folder, err = os.MkdirTemp(parent, "limpet-memory-"); err != nil {
		t.Skipf("this machine allows no new control group: %v", err)
	}
	t.Cleanup(func() {
		if kills := c.read(c.files.events, "oom_kill"); kills > 0 {
			t.Errorf("the kernel has killed %d processes under a cap of %d MiB", kills, bytes/mib)
		}
		must(t, os.Remove(c.folder))
	})
	if !c.has(c.files.limit) {
		t.Skipf("the groups below %s have no memory controller", parent)
	}
	must(t, os.WriteFile(filepath.Join(c.folder, c.files.limit), []byte(strconv.Itoa(bytes)), 0))
	if c.has(c.files.swap) { // a kernel without swap lacks the file
		must(t, os.WriteFile(filepath.Join(c.folder, c.files.swap), []byte("0"), 0))
	}
	return c
}

func (c *memoryCap) has(file string) bool {
	_, err := os.Stat(filepath.Join(c.folder, file))
	return err == nil
}

// read returns the number in the line "name 123" of a file of the group; 0 if there is none.
func (c *memoryCap) read(file, name string) int {
	text, _ := os.ReadFile(filepath.Join(c.folder, file))
	for line := range strings.Lines(string(text)) {
		if rest, found := strings.CutPrefix(line, name+" "); found {
			n, _ := strconv.Atoi(strings.TrimSpace(rest))
			return n
		}
	}
	return 0
}

// anonymousBytes returns the memory in the group that no file backs.
func (c *memoryCap) anonymousBytes() int { return c.read("memory.stat", c.files.anonymous) }

// install returns the path of a script that runs limpet in the group. The kernel charges a cached page to the group
// that reads it first. So the script runs a copy of the program that is not in the page cache.
func (c *memoryCap) install(t *testing.T) string {
	folder := t.TempDir()
	program, script := filepath.Join(folder, "program"), filepath.Join(folder, "limpet")
	must(t, exec.Command("cp", proc.Binary(t, proc.Limpet), program).Run())
	f, err := os.Open(program)
	must(t, err)
	must(t, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
	text := fmt.Sprintf("#!/bin/sh\necho $$ >'%s/cgroup.procs' && exec '%s' \"$@\"\n", c.folder, program)
	must(t, os.WriteFile(script, []byte(text), 0o755))
	return script
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
