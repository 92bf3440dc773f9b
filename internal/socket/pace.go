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
// shrinks while it is long. At 6 Mbit/s and 24 ms, it comes to rest at about 90 kB, with a queue of 95 ms.
//
// The kernel's own means do not fit. SO_SNDBUF ends its tuning for good, and without a privilege it is limited to
// net.core.wmem_max, which is usually too little for a fast, long link. BBR is a module that only root can allow.
const (
	// queueTime is also how long Linux delays an acknowledgement, which must not look like a queue.
	queueTime = 40 * time.Millisecond
	// minWindow lets small messages pass at once. As a term of the sum, it gives transfers equal shares of a link.
	minWindow = 32 << 10
	// MinBytesPerSecond is the slowest link that the deadlines of members allow for. Pacing never slows a connection
	// below it, even if other programs fill the queue.
	MinBytesPerSecond = 64 << 10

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

	var waited time.Duration
	for {
		// Without room, this writes no byte. It still fails after a close, a reset or the deadline.
		n, err := c.Conn.Write(c.allowedLocked(p[done:]))
		done += n
		c.written += n
		if err != nil || done == len(p) {
			return done, err
		}

		if n > 0 {
			waited = 0
			continue
		}
		pause := min(max(c.shortest/8, waited/8, minPollPause), maxPollPause)
		time.Sleep(pause)
		waited += pause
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
	if len(p) <= c.window-(c.written-c.acknowledged) {
		return p
	}
	flight, ok := platform.FlightOf(c.raw)
	if !ok {
		return p // the connection is closed, so the write fails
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

// endRoundLocked sets the next window. It grows only if it was too small, and then at most as fast as TCP's does.
func (c *pacedConn) endRoundLocked(flight platform.Flight) {
	rate := float64(min(c.window, flight.CongestionWindow)) / flight.RoundTrip.Seconds()
	wanted := rate*(c.shortest*3/2+queueTime).Seconds() + minWindow
	wanted = max(wanted, MinBytesPerSecond*flight.RoundTrip.Seconds())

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
