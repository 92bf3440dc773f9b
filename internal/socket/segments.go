package socket

import "syscall"

// MaxSegmentBytes fits into the smallest MTU of IPv6, which is 1280, with the headers of IPv6 and TCP.
const MaxSegmentBytes = 1220

// LimitSegments is a net.Dialer.Control. A VPN may drop larger packets without a notice, and TCP then resends them for
// ever. The caller announces the limit in its first packet, so it holds in both directions.
func LimitSegments(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// A unix socket refuses the option, and so may other kernels. The connection works without it.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, MaxSegmentBytes)
	})
}
