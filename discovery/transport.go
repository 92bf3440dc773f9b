package discovery

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"limpet/internal/localnet"
	"limpet/internal/wait"
)

const (
	// maxStreams limits the TCP streams that are answered at the same time. A stream costs memory
	// before it is authenticated: memberlist reads an encrypted state completely, up to 20 MiB,
	// before it decrypts it.
	maxStreams = 16
	// maxStreamBytes limits how much is read from a stream. A node needs at most about 700 bytes in
	// a state, so this is enough for more than 700 nodes.
	maxStreamBytes = 512 << 10
)

// Machine opens the sockets of gossip.
type Machine interface {
	ListenGossip(bind netip.AddrPort) (sockets, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// sockets is the TCP and the UDP socket of one port, as memberlist.NetTransport has them.
type sockets = interface {
	memberlist.NodeAwareTransport
	GetAutoBindPort() int
}

// kernel is the Machine with real sockets.
type kernel struct {
	net.Dialer
	log *log.Logger
}

// ListenGossip implements Machine.
func (k *kernel) ListenGossip(bind netip.AddrPort) (sockets, error) {
	return memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{bind.Addr().String()}, BindPort: int(bind.Port()), Logger: k.log,
	})
}

// transport is memberlist's own transport, with limits for what strangers can make it store.
// Shutdown also closes the open streams.
type transport struct {
	sockets
	machine         Machine
	network         *localnet.Network
	redirect        func(node, address string) string
	streams         chan net.Conn
	dialing         context.Context
	cancel          context.CancelFunc
	closing         chan struct{} // closed when Shutdown begins
	listenersClosed chan struct{} // closed when no more streams can arrive
	closeOnce       sync.Once
	forwarding      sync.WaitGroup

	// mu guards the fields below.
	mu      sync.Mutex
	open    map[*stream]struct{} // both directions
	inbound int
}

// listen opens TCP and UDP on an address. With port 0, it uses one that is free for both. redirect returns
// the address to use for a node.
func listen(
	machine Machine, bind netip.AddrPort, network *localnet.Network, redirect func(node, address string) string,
) (*transport, error) {
	tries := 1
	if bind.Port() == 0 {
		tries = 10 // a port that is free for TCP may be in use for UDP
	}
	var inner sockets
	var err error
	for ; tries > 0; tries-- {
		if inner, err = machine.ListenGossip(bind); err == nil {
			break
		}
	}
	// memberlist's error does not wrap that of the system.
	if err != nil && strings.Contains(err.Error(), "address already in use") {
		return nil, fmt.Errorf("gossip address %s is in use by another process: choose another with --gossip-address: %w", bind, err)
	}
	if err != nil {
		return nil, fmt.Errorf("gossip address %s (--gossip-address): %w", bind, err)
	}
	t := &transport{
		sockets: inner, machine: machine, network: network, redirect: redirect,
		streams: make(chan net.Conn),
		closing: make(chan struct{}), listenersClosed: make(chan struct{}),
		open: make(map[*stream]struct{}),
	}
	t.dialing, t.cancel = context.WithCancel(context.Background())
	t.forwarding.Go(t.forward) // Owner: the transport; ends in Shutdown.
	return t, nil
}

// forward passes accepted connections on, at most maxStreams at the same time.
func (t *transport) forward() {
	for {
		select {
		case conn := <-t.sockets.StreamCh():
			var s *stream
			if t.network.AllowsAddress(conn.RemoteAddr().String()) {
				s = t.track(conn, true)
			}
			if s == nil {
				_ = conn.Close() // nothing was written
				continue
			}
			if !wait.Send[net.Conn](t.closing, t.streams, s) {
				_ = s.Close()
			}
		case <-t.listenersClosed:
			return
		}
	}
}

// track returns conn as a stream with its limits. It returns nil if there are too many streams, or
// the transport is closed.
func (t *transport) track(conn net.Conn, inbound bool) *stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open == nil || inbound && t.inbound >= maxStreams {
		return nil
	}
	s := &stream{Conn: conn, transport: t, inbound: inbound, left: maxStreamBytes}
	t.open[s] = struct{}{}
	if inbound {
		t.inbound++
	}
	return s
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(packet []byte, a memberlist.Address) (time.Time, error) {
	a.Addr = t.redirect(a.Name, a.Addr)
	if !t.network.AllowsAddress(a.Addr) {
		return time.Now(), nil // lost, so memberlist asks others to probe the node
	}
	return t.sockets.WriteToAddress(packet, a)
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.dialing, timeout)
	defer cancel()
	address := t.redirect(a.Name, a.Addr)
	if !t.network.AllowsAddress(address) {
		return nil, localnet.ErrOutsideLimit
	}
	conn, err := t.machine.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	s := t.track(conn, false)
	if s == nil {
		_ = conn.Close() // nothing was written
		return nil, net.ErrClosed
	}
	return s, nil
}

// Shutdown implements memberlist.Transport. It may be called twice.
func (t *transport) Shutdown() error {
	var err error
	t.closeOnce.Do(func() {
		t.cancel()
		close(t.closing)
		// The listeners may be blocked by a stream that forward has not taken yet.
		err = t.sockets.Shutdown()
		close(t.listenersClosed)
		t.forwarding.Wait()
		t.mu.Lock()
		open := t.open
		t.open = nil
		t.mu.Unlock()
		for s := range open {
			_ = s.Conn.Close() // ends the goroutine that reads from it
		}
	})
	return err
}

// stream is a connection from which a limited number of bytes can be read. Only one goroutine may
// call Read.
type stream struct {
	net.Conn
	transport *transport
	inbound   bool
	left      int
	closeOnce sync.Once
}

func (s *stream) Read(p []byte) (int, error) {
	if s.left == 0 {
		return 0, fmt.Errorf("stream is longer than %d bytes", maxStreamBytes)
	}
	n, err := s.Conn.Read(p[:min(len(p), s.left)])
	s.left -= n
	return n, err
}

func (s *stream) Close() error {
	s.closeOnce.Do(func() {
		s.transport.mu.Lock()
		defer s.transport.mu.Unlock()
		delete(s.transport.open, s) // the map may be nil
		if s.inbound {
			s.transport.inbound--
		}
	})
	return s.Conn.Close()
}
