package wait

import (
	"cmp"
	"sync"
	"time"

	"limpet/internal/point"
)

// maxDetachedWait is longer than a healthy card needs to replace a small file, and shorter than the timeouts of
// connections.
const maxDetachedWait = 500 * time.Millisecond

// Detached runs a function that uses the disk, for callers that must go on if the disk stalls. The zero value is ready.
type Detached struct {
	Patience time.Duration // of Run; 0: half a second

	running point.Mutex // held during a run; locked before mu

	mu     sync.Mutex    // guards the fields below
	next   chan struct{} // closed at the end of the run that has not begun yet; nil if there is none
	newest chan struct{} // closed at the end of the newest run; nil before the first
}

// Run calls fn in a goroutine, after the earlier runs, and waits for it at most Patience. Callers that arrive
// before the run begins share it, so all must pass the same function.
func (d *Detached) Run(fn func()) {
	d.mu.Lock()
	if d.next == nil {
		d.next = make(chan struct{})
		d.newest = d.next
		// Owner: d; ends when fn returns.
		go d.run(fn, d.next)
	}
	done := d.next
	d.mu.Unlock()
	Sleep(done, cmp.Or(d.Patience, maxDetachedWait))
}

// Wait waits for all runs so far, at most half a second.
func (d *Detached) Wait() {
	d.mu.Lock()
	done := d.newest
	d.mu.Unlock()
	if done != nil {
		Sleep(done, maxDetachedWait)
	}
}

func (d *Detached) run(fn func(), done chan struct{}) {
	defer close(done)
	d.running.Lock()
	defer d.running.Unlock()
	d.mu.Lock()
	d.next = nil
	d.mu.Unlock()
	fn()
}
