package socket

import "time"

// Small writes must not wait for a window. If another program fills the router's queue, the window shrinks and probes,
// and lets only a few packets pass in each long round trip. So a connection between members is paced only in a burst.
const (
	// freeBytes may be unacknowledged before a burst begins. They take 175 ms at 6 Mbit/s.
	freeBytes = 128 << 10

	// A large write continues a burst for burstGap after a write has waited. Otherwise each call to a member that
	// catches up would put freeBytes into the router's queue. A large write is a full record of TLS, or more.
	burstGap        = 500 * time.Millisecond
	largeWriteBytes = 16 << 10
)

// burst decides which writes need a window. Positions count the bytes of the connection.
type burst struct {
	acknowledged int64     // the position that the kernel has last reported
	waitedAt     time.Time // when a write has last waited for room
}

// includes reports whether the write of the bytes between two positions is part of a burst.
func (b burst) includes(from, to int64, now time.Time) bool {
	continues := to-from >= largeWriteBytes && now.Sub(b.waitedAt) < burstGap
	return continues || to-b.acknowledged > freeBytes
}
