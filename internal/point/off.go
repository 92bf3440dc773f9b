//go:build nopoints

package point

import (
	"os"
	"sync"
	"syscall"
)

// At returns nil in this build.
func At(path, operation string) error { return nil }

// ID returns random.
func ID(path string, random uint64) uint64 { return random }

// Synced returns err.
func Synced(fd uintptr, extent Extent, err error) error { return err }

// Step does nothing in this build.
func Step(path, name string) {}

// Flock waits for an exclusive lock of f.
func Flock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }

// Mutex is for locks that are held at a point.
type Mutex = sync.Mutex
