package clientport

import (
	"crypto/tls"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"limpet/internal/memory"
)

// prefixConn returns the bytes again that were read to find out the protocol.
type prefixConn struct {
	net.Conn
	prefix []byte
	client *memory.Client // nil unless Close is to release it
}

// MemoryClient returns the share of the connection.
func (c *prefixConn) MemoryClient() *memory.Client { return c.client }

// Close implements net.Conn.
func (c *prefixConn) Close() error {
	if c.client != nil {
		c.client.Close()
	}
	return c.Conn.Close()
}

// Read implements net.Conn.
func (c *prefixConn) Read(p []byte) (int, error) {
	if len(c.prefix) > 0 {
		n := copy(p, c.prefix)
		c.prefix = c.prefix[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// countedConn counts the bytes of a gRPC connection.
type countedConn struct {
	prefixConn
	received, sent *atomic.Int64
}

// Read implements net.Conn.
func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.prefixConn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

// Write implements net.Conn.
func (c *countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.sent.Add(int64(n))
	return n, err
}

// newGRPCConn returns a connection that counts its bytes.
func newGRPCConn(c *prefixConn, received, sent *atomic.Int64) net.Conn {
	counted := &countedConn{*c, received, sent}
	if p, ok := c.Conn.(*prefixConn); ok && len(p.prefix) == 0 {
		counted.Conn = p.Conn
	}

	if socket, ok := counted.Conn.(tryWriter); ok {
		return countedSocket{counted, socket}
	}
	return counted
}

// tryWriter is a connection that can write without waiting.
type tryWriter interface{ TryWrite(p []byte) int }

// countedSocket is a countedConn without TLS, which can be written without waiting.
type countedSocket struct {
	*countedConn
	socket tryWriter
}

// TryWrite is wire.Socket.TryWrite.
func (c countedSocket) TryWrite(p []byte) int {
	n := c.socket.TryWrite(p)
	c.sent.Add(int64(n))
	return n
}

// tlsConn is a decrypted connection and the state of its TLS. net/http sets Request.TLS from
// ConnectionState.
type tlsConn struct {
	net.Conn
	state   tls.ConnectionState
	onClose func()
}

// Close implements net.Conn.
func (c *tlsConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

// MemoryClient returns the share of the connection.
func (c *tlsConn) MemoryClient() *memory.Client { return memory.ClientOf(c.Conn) }

// ConnectionState returns the state at the end of the handshake, without the negotiated protocol. net/http gets only
// HTTP/1 from this port, but since Go 1.27 it expects HTTP/2 if the state says "h2".
func (c *tlsConn) ConnectionState() tls.ConnectionState {
	state := c.state
	state.NegotiatedProtocol = ""
	return state
}

// Credentials returns the credentials for a gRPC server that accepts from Port.GRPC. TLS has ended
// already; the server gets the state of it.
func Credentials() credentials.TransportCredentials {
	return tlsStateCredentials{insecure.NewCredentials()}
}

type tlsStateCredentials struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (tlsStateCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t, ok := c.(*tlsConn)
	if !ok {
		return c, nil, nil
	}
	return c, credentials.TLSInfo{
		State: t.state, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

// Clone implements credentials.TransportCredentials.
func (c tlsStateCredentials) Clone() credentials.TransportCredentials { return c }
