package memtune

import (
	"context"
	"os"
	"reflect"
	"runtime/debug"
	"testing"

	"limpet/testtime"
)

// TestCleanMappings checks which mappings cleanMappings finds in a text from the kernel. Each mapping has a
// line with address, permissions, offset, device, inode and path, followed by its figures.
func TestCleanMappings(t *testing.T) {
	smaps, err := os.ReadFile("testdata/smaps")
	if err != nil {
		t.Fatal(err)
	}
	want := []mapping{
		{0x400000, 0xa00000},  // code
		{0xe00000, 0x800000},  // constants
		{0x1680000, 0x80000},  // dirty only in the page cache, since the file is new
		{0x2000000, 0x100000}, // the last one, with no line after it
	}
	if got := cleanMappings(smaps, "/opt/limpet"); !reflect.DeepEqual(got, want) {
		t.Errorf("cleanMappings(testdata/smaps):\n got %x\nwant %x", got, want)
	}
	if got := cleanMappings(smaps, "/opt/another"); got != nil {
		t.Errorf("cleanMappings for a program that is not mapped: got %x, want none", got)
	}
	if got := cleanMappings(nil, "/opt/limpet"); got != nil {
		t.Errorf("cleanMappings of nothing: got %x, want none", got)
	}
}

// TestGCPercent checks the value for GOGC at different sizes of the heap.
func TestGCPercent(t *testing.T) {
	for _, c := range []struct {
		live uint64
		want int
	}{
		{0, 160},       // 6.5 MiB for Go's minimum heap of 4 MiB
		{1 << 20, 160}, // the same below that minimum
		{4 << 20, 160},
		{6 << 20, 110},
		{30 << 20, 30},
		{60 << 20, 30},
		{200 << 20, 30}, // the minimum
		{1 << 30, 30},
		{1 << 40, 30},
	} {
		if got := gcPercent(c.live); got != c.want {
			t.Errorf("gcPercent(%d MiB): got %d, want %d", c.live>>20, got, c.want)
		}
	}
}

// TestGCPercentFallsAsHeapGrows checks that the value for GOGC never rises while the heap grows.
func TestGCPercentFallsAsHeapGrows(t *testing.T) {
	last := gcPercent(0)
	for live := uint64(0); live < 2<<30; live += 1 << 20 {
		p := gcPercent(live)
		if p > last || p%10 != 0 || p <= 0 {
			t.Fatalf("gcPercent(%d MiB): got %d after %d, want at most that, a multiple of 10 above 0", live>>20, p, last)
		}
		last = p
	}
}

// gcPercentAfterRun returns GOGC after Run has checked the heap a few times. Before Run it is 77.
func gcPercentAfterRun(t *testing.T) int {
	t.Helper()
	before := debug.SetGCPercent(77)
	testtime.Simulate(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*tuneInterval)
		defer cancel()
		Run(ctx)
		if ctx.Err() == nil {
			t.Error("Run returned before its context ended")
		}
	})
	return debug.SetGCPercent(before)
}

// TestRunSetsGCPercent checks that Run changes GOGC.
func TestRunSetsGCPercent(t *testing.T) {
	t.Setenv("GOGC", "")
	if got := gcPercentAfterRun(t); got < 30 || got > 170 || got%10 != 0 {
		t.Errorf("GOGC after Run: got %d, want a value of gcPercent", got)
	}
}

// TestRunKeepsGOGC checks that Run does not change GOGC if the environment sets it.
func TestRunKeepsGOGC(t *testing.T) {
	t.Setenv("GOGC", "100")
	if got := gcPercentAfterRun(t); got != 77 {
		t.Errorf("GOGC after Run with GOGC in the environment: got %d, want 77 as before", got)
	}
}

// TestReleaseMemoryKeepsData checks that the process still has all its data after ReleaseMemory.
func TestReleaseMemoryKeepsData(t *testing.T) {
	kept := make([]byte, 1<<20)
	for i := range kept {
		kept[i] = byte(i)
	}
	if err := ReleaseMemory(); err != nil {
		t.Fatalf("ReleaseMemory: %v", err)
	}
	for i := range kept {
		if kept[i] != byte(i) {
			t.Fatalf("byte %d after ReleaseMemory: got %d, want %d", i, kept[i], byte(i))
		}
	}
	if got, want := textInProgramFile, "constants are mapped from the program's file"; got != want {
		t.Errorf("a constant after ReleaseMemory: got %q, want %q", got, want)
	}
}

var textInProgramFile = "constants are mapped from the program's file"
