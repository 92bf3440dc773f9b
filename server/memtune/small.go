package memtune

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"
)

const (
	// smallPercent is the GOGC of a process that allocates little.
	smallPercent = 25
	// smallResident is the resident memory above which such a process returns what it does not use.
	smallResident = 12 << 20
	// smallInterval is the time between two checks of that.
	smallInterval = 250 * time.Millisecond
)

// RunSmall replaces Run for a process that needs only a small part of the program and little CPU, as a witness does.
func RunSmall(ctx context.Context) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(smallPercent)
	}
	runtime.GOMAXPROCS(1) // each further processor has its own caches of the heap
	for {
		pause := smallInterval
		if resident() > smallResident {
			_ = ReleaseMemory()  // an operator could not do anything about the error
			pause = tuneInterval // the memory may be in use
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// resident returns the resident memory of the process in bytes; 0 if it is unknown.
func resident() int64 {
	var all, pages int64
	statm, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(statm), &all, &pages)
	return pages * int64(os.Getpagesize())
}
