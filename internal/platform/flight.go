package platform

import (
	"net"
	"syscall"
	"time"
)

// Flight describes the bytes that a TCP connection has on their way.
type Flight struct {
	Unacknowledged   int // bytes that were written, whether or not they were sent
	CongestionWindow int // bytes that TCP would send in one round trip

	RoundTrip         time.Duration // smoothed; 0 before the first sample
	ShortestRoundTrip time.Duration // of the last five minutes; over an hour before the first sample
}

// FlightOf returns the state of a connection. ok is false if it is closed or not TCP, on macOS, and before Linux 4.6.
func FlightOf(c net.Conn) (f Flight, ok bool) {
	switch c := c.(type) {
	case interface{ Flight() (Flight, bool) }: // a simulated one
		return c.Flight()
	case syscall.Conn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f, ok = flightOfSocket(int(fd)) })
		}
	}
	return f, ok
}
