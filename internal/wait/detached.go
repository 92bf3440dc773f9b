package wait

import (
	"sync"
	"time"

	"limpet/internal/point"
)

// maxDetachedWait is longer than a healthy card needs to replace a small file, and shorter than the timeouts of
// connections.
const maxDetachedWait = 500 * time.Millisecond

// Detached runs a function that uses the disk, for callers that must go on if the disk stalls. The zero value is ready.
type Detached struct {
	running point.Mutex // held during a run; locked before mu

	mu   sync.Mutex    // guards next
	next chan struct{} // closed at the end of the run that has not begun yet; nil if there is none
}

// Run calls fn in a goroutine, after the earlier runs, and waits for it at most half a second. Callers that arrive
// before the run begins share it, so all must pass the same function.
func (d *Detached) Run(fn func()) {
	d.mu.Lock()
	if d.next == nil {
		d.next = make(chan struct{})
		// Owner: d; ends when fn returns.
		go d.run(fn, d.next)
	}
	done := d.next
	d.mu.Unlock()
	Sleep(done, maxDetachedWait)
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
