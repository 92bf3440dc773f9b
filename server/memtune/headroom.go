package memtune

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// The headroom is the garbage that may gather between two collections. It lies between these.
	minHeadroom = 512 << 10
	maxHeadroom = 32 << 20
	// balance weighs memory against the collector's CPU time, in seconds: see headroom.
	balance = 0.5
	// A collection also costs time that does not depend on the heap: it wakes threads, and shrinks stacks and pools
	// that must grow again. So the headroom lasts for steadySeconds, as far as maxSteadyHeadroom allows.
	steadySeconds     = 3
	maxSteadyHeadroom = 6 << 20
	// halfLife is how fast the rate of allocations is forgotten. It rises at once.
	halfLife = time.Second
	// minPeriod is the shortest time over which that rate is measured.
	minPeriod = 10 * time.Millisecond
)

// headroom returns the headroom for a heap of which a collection scans some bytes, at a rate of allocations in bytes
// a second. The collector's work is scanned × rate / headroom. So the sum of that and the headroom, each with a
// price, is least at the square root.
func headroom(scanned, rate float64) float64 {
	balanced := math.Sqrt(scanned * rate * balance)
	steady := min(rate*steadySeconds, maxSteadyHeadroom)
	return min(max(balanced, steady, minHeadroom), max(maxHeadroom, scanned/2))
}

// gcPercent returns the GOGC that gives a heap its headroom.
func gcPercent(headroom, live float64) int {
	base := max(live, 4<<20) // Go also applies GOGC to its minimum heap of 4 MiB
	return int(math.Ceil(100 * headroom / base))
}

// pacer sets GOGC by the rate of allocations.
type pacer struct {
	mu      sync.Mutex
	at      time.Time // of the last measurement
	allocs  uint64    // bytes that were allocated until then
	rate    float64
	stopped bool
}

// follow calls adjust after each collection until stop. So a burst gets its headroom within milliseconds, and an
// idle process needs no fast timer.
func (p *pacer) follow() {
	type garbage struct{ _ *garbage } // with a pointer, it shares its block with no other object
	runtime.AddCleanup(new(garbage), func(struct{}) {
		if p.adjust(time.Now()) {
			p.follow()
		}
	}, struct{}{})
}

func (p *pacer) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
}

// adjust measures the rate and sets GOGC. It returns false after stop.
func (p *pacer) adjust(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	period := now.Sub(p.at)
	if p.stopped || period < minPeriod {
		return !p.stopped
	}
	sample := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(sample)
	allocs, scanned, live := sample[0].Value.Uint64(), sample[1].Value.Uint64(), sample[2].Value.Uint64()
	p.rate = max(float64(allocs-p.allocs)/period.Seconds(), p.rate*math.Exp2(-period.Seconds()/halfLife.Seconds()))
	p.at, p.allocs = now, allocs
	debug.SetGCPercent(gcPercent(headroom(float64(scanned), p.rate), float64(live)))
	return true
}
