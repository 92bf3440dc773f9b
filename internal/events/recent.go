package events

import (
	"slices"
	"sync"
	"time"
)

// RecentTime is how long a Recent keeps a value.
const RecentTime = 5 * time.Minute

// maxRecent bounds the values of a Recent. The oldest one makes room.
const maxRecent = 512

// Recent has the values that were added in the last RecentTime. The zero value is ready, and its methods may be called
// concurrently.
type Recent[T any] struct {
	mu     sync.Mutex // guards the fields below
	times  []time.Time
	values []T
}

// Add adds a value that occurs now.
func (r *Recent[T]) Add(value T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.times = append(r.times, time.Now())
	r.values = append(r.values, value)
	r.trimLocked()
}

// All returns the values, the oldest first.
func (r *Recent[T]) All() []T {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trimLocked()
	return slices.Clone(r.values)
}

func (r *Recent[T]) trimLocked() {
	for len(r.times) > 0 {
		if len(r.times) <= maxRecent && time.Since(r.times[0]) <= RecentTime {
			return
		}
		r.times = r.times[1:]
		r.values = r.values[1:]
	}
}
