package platform

import (
	"net"
	"syscall"
)

// Packets counts the packets with data that a TCP connection has sent. The numbers wrap around, so use only their
// differences. A number that the kernel does not have is 0.
type Packets struct {
	Sent     int32 // with those in Resent
	Resent   int32
	Needless int32 // those of Resent that the other side had received before
}

// PacketsOf returns the counters of a connection; zeros if it has none, or is closed.
func PacketsOf(c net.Conn) (counted Packets) {
	switch c := c.(type) {
	case interface{ Packets() Packets }: // a simulated one
		return c.Packets()
	case syscall.Conn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { counted = packetsOfSocket(int(fd)) })
		}
	}
	return counted
}
