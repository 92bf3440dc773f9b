//go:build !nopoints

package point

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"
)

// Hook, if set, is called at each point, and returns the result of At. Only an init function may set it.
var Hook func(path, name string, isStep bool) error

// Observer, if set, is told of each operation and each completed sync. Only the init function of pointtest sets it.
var Observer interface {
	Before(path, operation string)
	Synced(fd uintptr, extent Extent)
}

// IDHook, if set, returns the result of ID. Only an init function may set it.
var IDHook func(path string, random uint64) uint64

// ID returns the ID for a new member or witness whose files are at path. That is random, unless a test seeds the IDs.
func ID(path string, random uint64) uint64 {
	if IDHook == nil {
		return random
	}
	return IDHook(path, random)
}

// Synced is called with the result of each sync, and returns it.
func Synced(fd uintptr, extent Extent, err error) error {
	if Observer != nil && err == nil {
		Observer.Synced(fd, extent)
	}
	return err
}

// At is called before an operation on the file at path. If it returns an error, the operation fails with it.
func At(path, operation string) error {
	if Observer != nil {
		Observer.Before(path, operation)
	}
	if Hook == nil {
		return nil
	}
	return Hook(path, operation, false)
}

// Step is called before a step that needs no disk and cannot fail. path is any file or folder of the member.
func Step(path, name string) {
	if Hook != nil {
		_ = Hook(path, name, true)
	}
}

// Flock waits for an exclusive lock of f. In tests it polls, since a system call keeps a simulated clock standing.
func Flock(f *os.File) error {
	for Hook != nil && errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		time.Sleep(10 * time.Millisecond)
	}
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
}

// Mutex is for locks that are held at a point. A simulated clock advances while a goroutine waits for it, and stands
// still while one waits for a sync.Mutex.
type Mutex struct {
	mu       sync.Mutex // guards the fields below
	unlocked sync.Cond
	next     uint64 // the ticket of the next call of Lock
	owner    uint64 // the ticket that has the lock, or gets it next
}

// Lock is like that of sync.Mutex.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unlocked.L == nil {
		m.unlocked.L = &m.mu
	}
	ticket := m.next
	m.next++
	for m.owner != ticket {
		m.unlocked.Wait()
	}
}

// TryLock is like that of sync.Mutex.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.owner != m.next {
		return false
	}
	m.next++
	return true
}

// Unlock is like that of sync.Mutex.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.owner == m.next {
		panic("point: unlock of unlocked mutex")
	}
	m.owner++
	m.unlocked.Broadcast()
}
