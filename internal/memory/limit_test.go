package memory

import (
	"math"
	"testing"
	"testing/fstest"
)

// TestSystemLimit checks that the limit is the lowest of the machine's memory and the cgroups that contain
// the process.
func TestSystemLimit(t *testing.T) {
	const meminfo = "MemTotal:         948304 kB\nMemFree:  1 kB\n"
	for _, c := range []struct {
		name  string
		files map[string]string
		want  int64
	}{
		{"no files", nil, math.MaxInt64},
		{"the machine's memory", map[string]string{"proc/meminfo": meminfo, "proc/self/cgroup": "0::/user.slice\n"}, 948304 << 10},
		{"cgroup version 2, the limit of a parent group", map[string]string{
			"proc/meminfo": meminfo, "proc/self/cgroup": "0::/system.slice/limpet.service\n",
			"sys/fs/cgroup/system.slice/limpet.service/memory.max": "max\n", "sys/fs/cgroup/system.slice/memory.max": "134217728\n",
		}, 128 << 20},
		{"cgroup version 2, MemoryHigh of systemd", map[string]string{
			"proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "max\n",
			"sys/fs/cgroup/a/memory.high": "67108864\n",
		}, 64 << 20},
		{"cgroup version 1", map[string]string{
			"proc/meminfo": meminfo, "proc/self/cgroup": "5:cpu:/a\n4:memory:/a\n0::/\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": "268435456\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 256 << 20},
		{"cgroup version 1, in a container that has the host's path", map[string]string{
			"proc/self/cgroup": "4:memory:/docker/0123\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "134217728\n",
		}, 128 << 20},
	} {
		root := fstest.MapFS{}
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := systemLimit(root); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

// TestLimitUsesGOMEMLIMIT checks that Limit is at most GOMEMLIMIT.
func TestLimitUsesGOMEMLIMIT(t *testing.T) {
	defer func(before int64) { goLimitAtStart = before }(goLimitAtStart)
	goLimitAtStart = 64 << 20
	if got := Limit(); got > 64<<20 {
		t.Errorf("Limit with GOMEMLIMIT=64MiB: got %d, want at most that", got)
	}
}

// TestHeapLimitYieldsToSQLite checks that memory outside of Go lowers Go's limit, but not without end.
func TestHeapLimitYieldsToSQLite(t *testing.T) {
	for outside, want := range map[int64]int64{4: 102, 14: 92, 100: 72} {
		if got := heapLimit(128<<20, outside<<20) >> 20; got != want {
			t.Errorf("%d MiB outside: got %d MiB, want %d", outside, got, want)
		}
	}
}
