package localnet

import (
	"net"
	"net/netip"
)

// PacketConn is a UDP socket, as *net.UDPConn is one.
type PacketConn interface {
	ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	LocalAddr() net.Addr
	Close() error
}

// Broadcaster is a simulated machine whose packets to 255.255.255.255 reach the other machines.
type Broadcaster interface {
	// ListenPacket opens an IPv4 socket on all addresses. Port 0 means any.
	ListenPacket(port int) (PacketConn, error)
}
