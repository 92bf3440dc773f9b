package memory

import (
	"slices"
	"time"
)

// gRPC's clients connect again at once when their connection is closed. In a full budget that closes the next idle
// one, and so on, as fast as the CPU allows. So a connection that seems to be such a return is delayed.
const (
	returnTime  = 100 * time.Millisecond // within which a connection from the same host counts as a return
	leastDelay  = time.Second
	delayOfEach = 50 * time.Millisecond // is added for each connection that is being delayed
	maxDelay    = 10 * time.Second      // half of what grpc-go waits for a connection
	maxDelayed  = 2000                  // each costs about 3 KiB, most of it in the kernel
)

// eviction is the end of a connection whose memory was needed.
type eviction struct {
	host string
	at   time.Time
}

func (b *Budget) noteEviction(host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evictions = append(b.recentEvictionsLocked(), eviction{host, time.Now()})
}

func (b *Budget) recentEvictionsLocked() []eviction {
	return slices.DeleteFunc(b.evictions, func(e eviction) bool { return time.Since(e.at) > returnTime })
}

// Pace calls admit for a new connection from a host: at once, or later on another goroutine if a connection of that
// host was just closed for lack of memory. If too many wait already, it returns false instead.
func (b *Budget) Pace(host string, admit func()) bool {
	b.mu.Lock()
	b.evictions = b.recentEvictionsLocked()
	i := slices.IndexFunc(b.evictions, func(e eviction) bool { return e.host == host })
	if i >= 0 {
		b.evictions = slices.Delete(b.evictions, i, i+1)
	}
	b.mu.Unlock()
	if i < 0 {
		admit()
		return true
	}
	delayed := b.delayed.Load()
	if delayed >= maxDelayed {
		b.OnRefused(RefusedConnection)
		return false
	}
	b.delayed.Add(1)
	time.AfterFunc(min(leastDelay+time.Duration(delayed)*delayOfEach, maxDelay), func() {
		b.delayed.Add(-1)
		admit()
	})
	return true
}
