package peer

import (
	"context"
	"time"

	"limpet/internal/platform"
	"limpet/internal/wait"
)

// LinkQuality describes the link to another member in the last five minutes, by the counters of the kernel.
type LinkQuality struct {
	Packets     int `json:"packets"`      // with data, that this member has sent
	LostPackets int `json:"lost_packets"` // those of them that had to be sent again
	// LossySamples is the number of samples with a lost packet. One is taken in ten seconds, so one outage has few.
	LossySamples int `json:"lossy_samples"`
	// Pauses is how often the member was silent for about half a second or more, while TCP had to resend.
	Pauses         int   `json:"pauses"`
	LongestPauseMs int64 `json:"longest_pause_ms"`
}

// sampleInterval is the time between two samples of the packets.
const sampleInterval = 10 * time.Second

// LinkQuality returns that of the link to member id. It is zero unless WatchConnections runs.
func (p *Port) LinkQuality(id uint64) (q LinkQuality) {
	p.open.mu.Lock()
	member := p.open.counters[id]
	p.open.mu.Unlock()
	if member == nil {
		return q
	}

	for _, sample := range member.packets.All() {
		lost := int(sample.Resent - sample.Needless) // may be negative: the other side reports a duplicate later
		q.Packets += int(sample.Sent)
		q.LostPackets += lost
		if lost > 0 {
			q.LossySamples++
		}
	}
	q.LostPackets = max(q.LostPackets, 0)

	for _, pause := range member.pauses.All() {
		q.Pauses++
		q.LongestPauseMs = max(q.LongestPauseMs, pause.Milliseconds())
	}
	return q
}

// samplePackets records the packets of each member since the last sample, until ctx ends.
func (s *connSet) samplePackets(ctx context.Context) {
	for wait.Tick(ctx.Done(), sampleInterval) {
		sums := make(map[*memberCounters]platform.Packets)
		s.each(func(c *conn) {
			now := platform.PacketsOf(c.raw)
			if c.counters == nil || now.Sent == 0 { // Linux before 4.6 counts only the resent packets
				return
			}

			sum := sums[c.counters]
			sum.Sent += now.Sent - c.sampled.Sent
			sum.Resent += now.Resent - c.sampled.Resent
			sum.Needless += now.Needless - c.sampled.Needless
			sums[c.counters] = sum
			c.sampled = now
		})

		for member, sum := range sums {
			member.packets.Add(sum)
		}
	}
}

// resentPackets returns how many packets the open connections with a member have resent.
func (s *connSet) resentPackets(member *memberCounters) (resent int32) {
	s.each(func(c *conn) {
		if c.counters == member {
			resent += platform.PacketsOf(c.raw).Resent
		}
	})
	return resent
}
