package socket

import (
	"net"
	"sync/atomic"
)

// CountUploads returns a listener whose connections to other machines add their large writes to counter, while
// these meet a queue. The connections of l must come from WrapClient.
func CountUploads(l net.Listener, counter *atomic.Int64) net.Listener {
	return countingListener{l, counter}
}

type countingListener struct {
	net.Listener
	counter *atomic.Int64
}

// Accept implements net.Listener.
func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	if a, ok := c.LocalAddr().(localAddr); ok {
		a.conn.counter.Store(l.counter)
	}
	return c, nil
}
