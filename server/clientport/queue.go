package clientport

import (
	"context"
	"net"
	"sync"
)

// Queue is a net.Listener with a port's connections of one protocol.
type Queue struct {
	port      *Port
	addr      net.Addr
	conns     chan net.Conn
	closing   chan struct{}
	closeOnce sync.Once
}

func newQueue(p *Port, addr net.Addr) *Queue {
	return &Queue{port: p, addr: addr, conns: make(chan net.Conn), closing: make(chan struct{})}
}

// Accept implements net.Listener.
func (q *Queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closing:
		return nil, net.ErrClosed
	case <-q.port.closing:
		return nil, net.ErrClosed
	}
}

// Dial returns a connection within the process to the server that accepts from the queue.
func (q *Queue) Dial(ctx context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	if err := q.hand(ctx, server); err != nil {
		return nil, err
	}
	return client, nil
}

// hand waits until the server of the queue has accepted c.
func (q *Queue) hand(ctx context.Context, c net.Conn) error {
	select {
	case q.conns <- c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-q.closing:
		return net.ErrClosed
	case <-q.port.closing:
		return net.ErrClosed
	}
}

// Close implements net.Listener. The port then closes new connections of this protocol.
func (q *Queue) Close() error {
	q.closeOnce.Do(func() { close(q.closing) })
	return nil
}

// Addr implements net.Listener.
func (q *Queue) Addr() net.Addr { return q.addr }
