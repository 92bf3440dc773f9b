package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// memoryCap is a control group that limits the memory of its processes, and gives them no swap.
type memoryCap struct{ dir string }

// newMemoryCap creates a control group. With version 1 it is below the group of this program. With version 2 it is
// below the root, since a group with processes cannot limit its children. It needs root.
func newMemoryCap(mebibytes int) (memoryCap, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return memoryCap{}, err
	}
	bytes := strconv.Itoa(mebibytes << 20)
	parent, limitFile, swapFile := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	if _, rest, isV1 := strings.Cut(string(own), ":memory:"); isV1 {
		path, _, _ := strings.Cut(rest, "\n")
		parent, limitFile, swapFile = "/sys/fs/cgroup/memory"+path, "memory.limit_in_bytes", "memory.swappiness"
	}
	dir, err := os.MkdirTemp(parent, "limpet-bench-")
	if err != nil {
		return memoryCap{}, fmt.Errorf("create a control group: %w", err)
	}
	c := memoryCap{dir}
	err = os.WriteFile(filepath.Join(dir, limitFile), []byte(bytes), 0)
	if _, statErr := os.Stat(filepath.Join(dir, swapFile)); statErr == nil { // a kernel without swap lacks the file
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, swapFile), []byte("0"), 0))
	}
	if err != nil {
		return memoryCap{}, errors.Join(fmt.Errorf("limit the memory of a control group: %w", err), c.remove())
	}
	return c, nil
}

// launcher returns a command line that enters the group and then becomes the command that is appended to it.
func (c memoryCap) launcher() []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(c.dir, "cgroup.procs")}
}

// remove deletes the group. Its processes must have ended.
func (c memoryCap) remove() error { return os.Remove(c.dir) }
