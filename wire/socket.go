package wire

import (
	"net"

	"limpet/internal/socket"
)

// tryWriter is a connection that can write without waiting. Other connections, such as those with TLS, are
// only written by a goroutine of their own.
type tryWriter interface {
	TryWrite(p []byte) int
}

// Socket is a TCP or unix connection that can write without waiting. A listener that wraps its connections
// should read through a Socket and offer its TryWrite.
type Socket = socket.Conn

// NewSocket returns c as a Socket; nil unless c is a *net.TCPConn or a *net.UnixConn.
func NewSocket(c net.Conn) *Socket { return socket.New(c) }
