package socket

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"limpet/internal/platform"
)

// TCP sends more until a packet is lost. So a large transfer fills the queue of the router before a thin link, and
// each heartbeat and write of the site waits there, often for over a second. A paced connection gives the kernel only a
// window of bytes that are not acknowledged:
//
//	window = rate × (1.5 × shortest round trip + queueTime) + minWindow
//
// The rate is the last window, divided by the current round trip. So the window grows while the queue is short, and
// shrinks while it is long. At 6 Mbit/s and 24 ms, it comes to rest at about 73 kB, with a queue of 74 ms.
//
// A long round trip may have another cause: the path has changed, or the receiver's site uploads, and so delays the
// acknowledgements. A smaller window would not help then. So a delayed connection sends probes: it lets its own queue
// run empty, and times two packets. All connections do that at the same moments, or each would find the others' queue.
//
// The kernel's own means do not fit. SO_SNDBUF ends its tuning for good, and without a privilege it is limited to
// net.core.wmem_max, which is usually too little for a fast, long link. BBR is a module that only root can allow.
const (
	// queueTime is also how long Linux delays an acknowledgement, which must not look like a queue.
	queueTime = 40 * time.Millisecond
	// minWindow lets small messages pass at once. As a term of the sum, it gives transfers equal shares of a link.
	minWindow = 16 << 10

	probePause = 2 * time.Second
	probeBytes = 2 * MaxSegmentBytes // TCP acknowledges every second segment at once

	// The kernel does not signal an acknowledgement. These are the bounds of the pause between two questions.
	minPollPause = time.Millisecond
	maxPollPause = 100 * time.Millisecond
)

// FullRounds counts the rounds in which a real connection of this process had more to send than its link carried.
var FullRounds atomic.Int64

// pacedConn is a connection whose writes keep the queues on its path short.
type pacedConn struct {
	net.Conn
	raw net.Conn // for platform.FlightOf

	mu       sync.Mutex // held during a write; guards the fields below
	window   int
	shortest time.Duration // the round trip without a queue
	// A round ends when a whole window has been acknowledged. Only then does the round trip show that window's queue.
	written      int  // bytes of this round, including those that were not acknowledged at its start
	acknowledged int  // those of them of which that is known
	wasFull      bool // a write has had to wait in this round

	isDelayed bool             // the last round trip was a third longer than the window allows for
	probes    [2]time.Duration // the newest results since then; a single one may have met a loss or a pause
	probeDue  time.Time
	probeSent time.Time // zero unless a probe is on its way
}

// needsPacing reports whether c leads to another machine, and the kernel tells enough about it.
func needsPacing(c net.Conn) bool {
	if _, ok := platform.FlightOf(c); !ok {
		return false
	}

	local, _ := c.LocalAddr().(*net.TCPAddr)
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	return local != nil && remote != nil && !remote.IP.IsLoopback() && !remote.IP.Equal(local.IP)
}

// Write implements net.Conn.
func (c *pacedConn) Write(p []byte) (done int, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for movedAt := time.Now(); ; {
		// Without room, this writes no byte. It still fails after a close, a reset or the deadline.
		n, err := c.Conn.Write(c.allowedLocked(p[done:]))
		done += n
		c.written += n
		if err != nil || done == len(p) {
			return done, err
		}

		if n > 0 {
			movedAt = time.Now()
		} else {
			time.Sleep(min(max(c.shortest/8, time.Since(movedAt)/32, minPollPause), maxPollPause))
		}
	}
}

// TryWrite is like that of Conn.
func (c *pacedConn) TryWrite(p []byte) int {
	inner, ok := c.Conn.(*Conn)
	if !ok {
		return 0
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	n := inner.TryWrite(c.allowedLocked(p))
	c.written += n
	return n
}

// allowedLocked returns the start of p that fits into the window.
func (c *pacedConn) allowedLocked(p []byte) []byte {
	// The rest of p must wait for a probe's answer, or no call would see it arrive.
	isProbeDue := c.isDelayed && len(p) > 2*probeBytes && time.Now().After(c.probeDue)
	isProbing := isProbeDue || !c.probeSent.IsZero()
	if !isProbing && len(p) <= c.window-(c.written-c.acknowledged) {
		return p
	}
	flight, ok := platform.FlightOf(c.raw)
	if !ok {
		return p // the connection is closed, so the write fails
	}
	if isProbing {
		return p[:c.probeLocked(flight)]
	}

	// After five minutes of one transfer, the kernel's shortest round trip includes the queue of that transfer.
	if flight.Unacknowledged == 0 || c.shortest == 0 || flight.ShortestRoundTrip < c.shortest {
		c.shortest = flight.ShortestRoundTrip
	}
	c.acknowledged = c.written - flight.Unacknowledged
	if c.acknowledged >= c.window && flight.RoundTrip > 0 {
		c.endRoundLocked(flight)
	}

	room := c.window - flight.Unacknowledged
	if room < minWindow/4 { // small pieces would waste packets
		c.wasFull = true
		return nil
	}
	return p[:min(len(p), room)]
}

// probeLocked takes the next step of a probe, and returns how many bytes may be written.
func (c *pacedConn) probeLocked(flight platform.Flight) int {
	if flight.Unacknowledged > 0 {
		return 0
	}
	if c.probeSent.IsZero() {
		c.probeSent = time.Now()
		return probeBytes
	}

	// A probe leaves the link idle for two round trips, so slow ones are rarer.
	took := time.Since(c.probeSent)
	c.probes = [2]time.Duration{took, c.probes[0]}
	c.probeDue = time.Now().Add(6*took + probePause).Truncate(probePause)
	c.probeSent = time.Time{}
	return 0
}

// endRoundLocked sets the next window. It grows only if it was too small, and then at most as fast as TCP's does.
func (c *pacedConn) endRoundLocked(flight platform.Flight) {
	c.isDelayed = flight.RoundTrip > 2*c.shortest+queueTime*4/3
	if !c.isDelayed {
		clear(c.probes[:])
	}

	withoutQueue := max(c.shortest, min(c.probes[0], c.probes[1])-queueTime)
	rate := float64(min(c.window, flight.CongestionWindow)) / flight.RoundTrip.Seconds()
	wanted := rate*(withoutQueue*3/2+queueTime).Seconds() + minWindow

	limit := c.window
	if c.wasFull {
		limit *= 2
	}
	c.window = int(min(wanted, float64(limit)))

	if _, isReal := c.Conn.(*Conn); isReal && c.wasFull { // simulated members share a process, but no link
		FullRounds.Add(1)
	}
	c.written = flight.Unacknowledged
	c.acknowledged = 0
	c.wasFull = false
}
