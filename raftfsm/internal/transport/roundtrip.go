package transport

import (
	"slices"
	"time"
)

// roundTripsKept is how many heartbeats count for the round trip. On a LAN, they take about two seconds.
const roundTripsKept = 16

// roundTrips has the durations of the newest heartbeats that a member has answered.
type roundTrips struct {
	newest [roundTripsKept]time.Duration
	count  uint // of all
}

// NoteRoundTrip records the duration of a heartbeat.
func (p *Peer) NoteRoundTrip(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.roundTrips.newest[p.roundTrips.count%roundTripsKept] = took
	p.roundTrips.count++
}

// MeanRoundTrip includes the waits for lost packets. It is very long for a member that does not answer.
func (p *Peer) MeanRoundTrip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.silentSince.IsZero() {
		return time.Hour
	}

	var sum time.Duration
	for _, took := range p.roundTrips.newest {
		sum += took
	}
	return sum / roundTripsKept
}

// median returns 0 if there was no heartbeat. It sorts a copy.
func (r roundTrips) median() time.Duration {
	kept := r.newest[:min(r.count, roundTripsKept)]
	if len(kept) == 0 {
		return 0
	}
	slices.Sort(kept)
	return kept[(len(kept)-1)/2]
}
