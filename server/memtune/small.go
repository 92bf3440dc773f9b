package memtune

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"limpet/internal/memory"
)

const (
	// smallPercent is the GOGC of a process that allocates little.
	smallPercent = 25
	// smallResident is the resident memory above which such a process unmaps the pages of the program file. The
	// kernel maps 64 KiB around each page that is touched, so one TLS handshake adds several megabytes.
	smallResident = 11 << 20
	// smallMapped lowers that bound in a program that starts with little memory of its own: to that plus this much.
	smallMapped = 6 << 20
	// smallGrowth is by how much its own memory may grow before it returns the free part.
	smallGrowth = 1 << 20
	// smallInterval is the time between two checks.
	smallInterval = 100 * time.Millisecond
)

// Small keeps the memory low in a process that needs a small part of the program and little CPU, as a witness does.
// It ignores errors, since an operator could not do anything about them.
type Small struct{ program []mapping }

// NewSmall sets up the runtime, and returns the memory that only the start has needed.
func NewSmall() *Small {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(smallPercent)
	}
	runtime.GOMAXPROCS(1) // each further processor has its own caches of the heap
	program, _ := programMappings()
	debug.FreeOSMemory()
	s := &Small{program}
	s.Unmap()
	return s
}

// Unmap unmaps the pages of the program file. Call it after work that is rare.
func (s *Small) Unmap() { _ = unmapPages(s.program) }

// Run replaces the function Run.
func (s *Small) Run(ctx context.Context) {
	statm, err := os.Open("/proc/self/statm")
	if err != nil {
		return
	}
	defer func() { _ = statm.Close() }()
	ticker := time.Tick(smallInterval)
	_, ownAtStart := resident(statm)
	for freed := time.Now(); ctx.Err() == nil; <-ticker {
		if _, own := resident(statm); own > ownAtStart+smallGrowth && time.Since(freed) > tuneInterval {
			debug.FreeOSMemory()
			freed = time.Now()
		}
		if all, _ := resident(statm); all > min(smallResident, ownAtStart+smallMapped) {
			s.Unmap()
		}
	}
}

// resident returns the resident memory of the process in bytes, with and without pages of files.
func resident(statm *os.File) (all, own int64) {
	var text [128]byte
	n, _ := statm.ReadAt(text[:], 0)
	return memory.Resident(text[:n])
}
