package sim

import (
	"errors"
	"sync"
	"time"
)

// ErrKilled is the result of a write on a host that was killed.
var ErrKilled = errors.New("sim: the process was killed")

// errorTime is how long an operation takes to fail. raft repeats some without a pause until a timeout, which would
// otherwise never come.
const errorTime = time.Millisecond

// disk decides how the writes of a host end. Network.mu guards it.
type disk struct {
	changed      *sync.Cond
	writeTime    time.Duration
	stalledUntil time.Time
	err          error
}

// SetDiskTime sets how long each write takes from now on. At first writes take no time.
func (h *Host) SetDiskTime(d time.Duration) {
	h.changeDisk(func() { h.disk.writeTime = d })
}

// StallDisk makes all writes wait until d has passed. StallDisk(0) ends a stall.
func (h *Host) StallDisk(d time.Duration) {
	h.changeDisk(func() { h.disk.stalledUntil = time.Now().Add(d) })
}

// FailDisk makes all writes fail with err. FailDisk(nil) ends that.
func (h *Host) FailDisk(err error) {
	h.changeDisk(func() { h.disk.err = err })
}

func (h *Host) changeDisk(change func()) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	change()
	h.disk.changed.Broadcast()
}

// BeforeWrite is the hook of the disk. It waits as long as a write would take, and returns the error of that write.
func (h *Host) BeforeWrite() error {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	written := time.Now().Add(h.disk.writeTime)
	for !h.killed {
		end := latest(written, h.disk.stalledUntil)
		if isOver(end) {
			return h.disk.err
		}
		waitLocked(h.disk.changed, end)
	}
	waitLocked(h.disk.changed, time.Now().Add(errorTime))
	return ErrKilled
}
