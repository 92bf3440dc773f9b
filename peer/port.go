package peer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"limpet/internal/finding"
	"limpet/internal/localnet"
	"limpet/internal/wait"
)

// greetingTimeout limits the time for the TLS handshake and the greeting, on both sides.
const greetingTimeout = 5 * time.Second

// maxUngreeted limits the memory for connections that have not sent their greeting. Beyond it, the oldest one is
// closed: a member sends its greeting at once.
const maxUngreeted = 64

// Config has the settings of a Port. Listeners, Self, Admit, Addresses and Services are required.
type Config struct {
	Listeners []net.Listener // Close closes them
	TLS       *tls.Config    // for both directions; nil: no TLS
	// CallTLS returns the settings for calls to host, a name or an address. It is set if the members have
	// certificates from files, since these contain host names. If CallTLS is nil, calls use TLS, too.
	CallTLS func(host string) *tls.Config
	// IsPlain reports whether a member is known to have no TLS, though this one has. Only such a member is called
	// without TLS. If id is 0, the question is about the process at addr. If nil, TLS is never left out.
	IsPlain func(id uint64, addr string) bool
	// WitnessTLS is for connections with a witness, in both directions; nil: there are none. Its protocol (ALPN)
	// tells them from those of members. ServeWitness gets the incoming ones, and returns when they have ended.
	WitnessTLS   *tls.Config
	ServeWitness func(WitnessConn)
	// LocalAddr is the source address of calls. If it is the zero value, the system chooses one.
	LocalAddr netip.Addr
	// Self returns the current greeting of this member.
	Self func() Hello
	// Admit returns why the caller that sent a greeting is refused, or nil. Protocol and To were checked before.
	Admit func(Hello) *Refusal
	// CheckAnswer returns why this member refuses the one that it has called, or nil. If nil, all are accepted.
	CheckAnswer func(Hello) *Refusal
	// Addresses returns the addresses at which a member may be found, the most likely one first. For their form
	// see UnixPrefix.
	Addresses func(id uint64) []string
	// OnReached, if set, is called with the answer of a member when a connection to it was made for raft or for calls.
	OnReached func(*Answer)
	// Network, if set, limits the machines that are called, and those whose connections are accepted.
	Network *localnet.Network
	// Services registers the gRPC services. For those that a process may call before it is a member see
	// AskPrefix.
	Services func(grpc.ServiceRegistrar)
	// OnRefusal, if set, is called when another member refuses this one.
	OnRefusal func(*Refusal)
	// OnStreamBroken, if set, is called when a raft connection that member id has made ends. It must not block.
	OnStreamBroken func(id uint64)
	// Notices gets the problems with connections. If nil, the port makes its own Notices.
	Notices *Notices
	Logger  *slog.Logger
	// Machine, if set, makes the connections instead of the kernel. It is for tests in simulated time.
	Machine dialer
}

// Notice is a problem that an operator should know about.
type Notice = finding.Notice

// Notices has the current problems, by key. The zero value is ready for use.
type Notices = finding.Notices

// dialer makes connections, as a net.Dialer does.
type dialer = interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Stats has the counters of a port since its start.
type Stats struct {
	Refusals int64               // greetings that were refused; not those with the codes OtherMember and NoMember
	Foreign  [len(Reasons)]int64 // connections closed before a valid greeting, by the index in Reasons
	Sent     int64               // bytes
	Received int64
}

// Port is the peer port of a member, and makes the connections to other members. All methods may be called
// concurrently.
type Port struct {
	cfg           Config
	log           *slog.Logger
	grpc          *grpc.Server
	incomingRaft  chan net.Conn
	incomingCalls chan net.Conn
	ctx           context.Context // ends when Close is called
	cancel        context.CancelFunc
	closeOnce     sync.Once
	wg            sync.WaitGroup

	refusals, sent, received atomic.Int64
	foreign                  [len(Reasons)]atomic.Int64

	// mu guards the fields below.
	mu         sync.Mutex
	conns      map[*conn]struct{}         // all open connections, in both directions
	callConns  map[uint64]*memberConn     // by member
	counters   map[uint64]*memberCounters // by member
	plainAddrs map[string]bool            // whether an address was last reached without TLS
	unusedLent map[uint64]int             // number of unused connections that Lend has made or is making, by member
	lenders    map[uint64]*lender         // by member
	spares     map[uint64]*spare          // the unused connection that a member has or is getting from this one
	routes     map[uint64]Route           // of the newest connection to each member
	ungreeted  []net.Conn                 // accepted connections before their greeting, the oldest first
	closed     bool
}

// Open returns a port that accepts connections.
func Open(cfg Config) *Port {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Notices = cmp.Or(cfg.Notices, new(Notices))
	p := &Port{
		cfg: cfg, log: cfg.Logger,
		incomingRaft: make(chan net.Conn), incomingCalls: make(chan net.Conn),
		conns:     make(map[*conn]struct{}),
		callConns: make(map[uint64]*memberConn), counters: make(map[uint64]*memberCounters),
		plainAddrs: make(map[string]bool), unusedLent: make(map[uint64]int), lenders: make(map[uint64]*lender),
		spares: make(map[uint64]*spare), routes: make(map[uint64]Route),
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.grpc = newServer(cfg.Services)
	for _, l := range cfg.Listeners {
		// Owner: Port; ends when Close closes l.
		p.wg.Go(func() { p.accept(l) })
	}
	// Owner: Port; ends when Close stops the server.
	p.wg.Go(func() { _ = p.grpc.Serve(&connListener{p, p.incomingCalls}) })
	return p
}

// Close closes the listeners and all connections, and waits until the handlers of calls have returned. It may
// be called twice.
func (p *Port) Close() error {
	p.closeOnce.Do(func() {
		p.cancel()
		for _, l := range p.cfg.Listeners {
			_ = l.Close()
		}
		p.mu.Lock()
		p.closed = true
		callers := p.callConns
		p.callConns = nil
		open := slices.Collect(maps.Keys(p.conns))
		p.mu.Unlock()
		for _, k := range callers {
			_ = k.conn.Close()
		}
		for _, c := range open {
			_ = c.Close()
		}
		p.grpc.Stop()
	})
	p.wg.Wait()
	return nil
}

// Addr returns the address of the first listener.
func (p *Port) Addr() net.Addr { return p.cfg.Listeners[0].Addr() }

// Stats returns the counters.
func (p *Port) Stats() Stats {
	s := Stats{Refusals: p.refusals.Load(), Sent: p.sent.Load(), Received: p.received.Load()}
	for i := range p.foreign {
		s.Foreign[i] = p.foreign[i].Load()
	}
	return s
}

// accept serves the connections of a listener until it is closed.
func (p *Port) accept(l net.Listener) {
	_ = wait.Accept(p.ctx.Done(), l, 50*time.Millisecond, nil, func(c net.Conn) {
		if !p.cfg.Network.AllowsAddress(c.RemoteAddr().String()) {
			// One key for all: on a public network, any number of strangers call.
			p.warn("outside", "rejected connection on peer endpoint",
				"remote", c.RemoteAddr().String(), "error", localnet.ErrOutsideLimit)
			_ = c.Close()
			return
		}
		if oldest := p.addUngreeted(c); oldest != nil {
			_ = oldest.Close()
		}
		// Owner: Port; ends with the greeting, its deadline, or cancel.
		p.wg.Go(func() { p.serveConn(c) })
	})
}

// addUngreeted returns the connection that has to make room for c, or nil.
func (p *Port) addUngreeted(c net.Conn) (oldest net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.ungreeted) == maxUngreeted {
		oldest = p.ungreeted[0]
		p.ungreeted = slices.Delete(p.ungreeted, 0, 1)
	}
	p.ungreeted = append(p.ungreeted, c)
	return oldest
}

// serveConn serves a connection that a listener has accepted.
func (p *Port) serveConn(raw net.Conn) {
	if c := p.newConn(raw, 0, ""); c != nil {
		p.greetAndDispatch(c)
	}
}

// greetAndDispatch exchanges greetings with a caller, and passes the connection to the part that serves its
// purpose.
func (p *Port) greetAndDispatch(c *conn) {
	raw := c.Conn
	err := p.answerGreeting(c)
	p.mu.Lock()
	p.ungreeted = slices.DeleteFunc(p.ungreeted, func(other net.Conn) bool { return other == raw })
	p.mu.Unlock()
	if err != nil {
		if errors.Is(err, errWitness) {
			p.cfg.ServeWitness(WitnessConn{c})
		}
		_ = c.Close()
		return
	}
	var conns chan net.Conn
	switch c.caller.Purpose {
	case Raft:
		conns = p.incomingRaft
	case Call, Ask:
		conns = p.incomingCalls
	case Lend, Spare:
		p.storeLent(c)
		return
	default: // Identify: the caller has its answer; or an unknown purpose
		_ = c.Close()
		return
	}
	// raft may not run yet. As callers keep trying, the connections that it does not accept must be closed.
	timeout := time.NewTimer(greetingTimeout)
	defer timeout.Stop()
	select {
	case conns <- c:
	case <-timeout.C:
		_ = c.Close()
	case <-p.ctx.Done():
		_ = c.Close()
	}
}

// answerGreeting reads the greeting of a caller and answers it. It returns an error if the caller is refused.
func (p *Port) answerGreeting(c *conn) error {
	remote := c.RemoteAddr().String()
	_ = c.SetDeadline(time.Now().Add(greetingTimeout))
	hello, err := p.readGreeting(c)
	if errors.Is(err, errWitness) {
		p.cfg.Notices.Resolve(hostOf(remote))
		return err
	}
	if err == nil && c.callee != 0 && hello.ID != c.callee {
		err = fmt.Errorf("peer: member %x calls over what was lent to member %x", hello.ID, c.callee)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return err // a member has only checked whether the port is open, or has got an answer at another address
	}
	if err != nil {
		p.warn(hostOf(remote), "rejected connection on peer endpoint", "remote", remote, "error", err)
		return err
	}
	answer := Answer{Hello: p.cfg.Self(), Borrows: true, CallerHost: hostOf(remote)}
	caller := hello
	caller.Source = answer.CallerHost
	answer.Refusal = p.checkHello(answer.Hello, caller)
	if err := writeJSON(c, "", answer); err != nil {
		return err
	}
	noticeKey := "from " + hello.Name + " " + hostOf(remote) // a board that begins anew has another ID
	if r := answer.Refusal; r != nil {
		if r.Code == OtherMember || r.Code == NoMember {
			return r // this is normal: an old address, or a start that is not finished
		}
		p.warn(noticeKey, "refused a member", "member", fmt.Sprintf("%x", hello.ID), "name", hello.Name,
			"cluster", fmt.Sprintf("%x", hello.Cluster), "remote", remote, "reason", r.Text)
		p.refusals.Add(1)
		return r
	}
	hello.Plain = c.plain
	p.mu.Lock()
	c.caller = hello
	p.mu.Unlock()
	if hello.Purpose == Raft || hello.Purpose == Call {
		p.setMember(c, hello.ID)
		p.cfg.Notices.Resolve(hostOf(remote)) // the problem is solved
		p.cfg.Notices.Resolve(noticeKey)
	}
	return c.SetDeadline(time.Time{})
}

// readGreeting does the TLS handshake and reads the greeting. If this fails, it counts the reason. If only one
// side uses TLS, it sends a TLS alert, which callers with and without TLS understand.
func (p *Port) readGreeting(c *conn) (Hello, error) {
	raw := c.Conn
	var h Hello
	err, otherwise := p.serveTLS(c), badHandshake
	if err == nil {
		h, err = readHello(c)
		otherwise = badGreeting
	}
	if err == nil || errors.Is(err, errWitness) {
		return h, err
	}
	p.foreign[reasonOf(err, otherwise)].Add(1)
	if errors.Is(err, errToken) || errors.Is(err, errPlain) {
		sendAlert(raw)
	}
	return h, p.asTrustError(err)
}

// alertTimeout is the time that the caller has to read an alert.
const alertTimeout = time.Second

// sendAlert sends the TLS alert that the handshake has failed. Then it reads until the caller closes the
// connection, or alertTimeout: if a connection is closed with unread bytes, it is reset, and the alert may be
// lost.
func sendAlert(raw net.Conn) {
	_ = raw.SetDeadline(time.Now().Add(alertTimeout))
	const fatal, handshakeFailure = 2, 40 // RFC 8446, section 6
	if _, err := raw.Write([]byte{tlsAlert, tlsMajor, 3, 0, 2, fatal, handshakeFailure}); err != nil {
		return
	}
	if half, ok := raw.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, 64<<10)
	}
}

// hostOf returns an address without the port. A caller has another port at each attempt.
func hostOf(remote string) string {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return remote
	}
	return host
}

// checkHello returns why this member refuses a caller, or nil.
func (p *Port) checkHello(self, caller Hello) *Refusal {
	if r := checkProtocol(self.Protocol, caller.Protocol); r != nil {
		return r
	}
	if caller.To != 0 && caller.To != self.ID {
		return &Refusal{OtherMember, fmt.Sprintf("this is member %x, not %x", self.ID, caller.To)}
	}
	return p.cfg.Admit(caller)
}

// serveTLS does the TLS handshake, unless the connection is without TLS. It returns errPlain if the caller
// sends a greeting instead, and errWitness after the handshake with a witness.
func (p *Port) serveTLS(c *conn) error {
	if p.cfg.TLS == nil || c.plain || c.lent {
		return nil
	}
	isWitness := false
	t := tls.Server(c.Conn, p.acceptTLS(&isWitness))
	ctx, cancel := context.WithTimeout(p.ctx, greetingTimeout)
	defer cancel()
	err := c.startTLS(ctx, t)
	if err == nil && isWitness {
		return errWitness
	}
	var plain tls.RecordHeaderError
	if errors.As(err, &plain) && bytes.HasPrefix([]byte(magic), plain.RecordHeader[:]) {
		return errPlain
	}
	return err
}

// warn adds a notice, and logs it if the same key was not logged within logInterval.
func (p *Port) warn(key, msg string, args ...any) {
	if p.cfg.Notices.Add(key, msg, args...) {
		p.log.Warn(msg, args...)
	}
}

// Notices returns the recent problems, the newest first.
func (p *Port) Notices() []Notice { return p.cfg.Notices.Recent() }

// newConn adds raw to the open connections. to and purpose are those of a call by this member; to is 0 if
// another one calls. If the port is closed, newConn closes raw and returns nil.
func (p *Port) newConn(raw net.Conn, to uint64, purpose Purpose) *conn {
	c := &conn{Conn: raw, port: p, callee: to, ownCalls: purpose == Call, ownRaft: purpose == Raft}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_ = raw.Close()
		return nil
	}
	p.conns[c] = struct{}{}
	return c
}

// CloseConnections closes all connections with a member, so that new ones are made. Call it when the member has
// got another address: connections to the old one would only end after a timeout.
func (p *Port) CloseConnections(id uint64) {
	p.mu.Lock()
	k := p.callConns[id]
	delete(p.callConns, id) // gRPC may wait before it tries again
	p.mu.Unlock()
	if k != nil {
		_ = k.conn.Close()
	}
	p.closeMatching(func(c *conn) bool { return c.callee == id || c.caller.ID == id })
}

// Renew makes new calls use new connections, which present the current certificate. Calls that have begun end
// on the old ones.
func (p *Port) Renew() {
	p.mu.Lock()
	var idle []*memberConn
	for id, k := range p.callConns {
		delete(p.callConns, id)
		if k.noNewCalls = true; k.calls == 0 {
			idle = append(idle, k)
		}
	}
	p.mu.Unlock()
	for _, k := range idle {
		_ = k.conn.Close()
	}
}

// Recheck closes the connections on which the other side has presented a certificate that is not trusted any
// more. It may wait for handshakes to end.
//
// It does not close connections for calls by this member, which Renew replaces. If a call was interrupted, it
// would be unknown whether its write took effect.
func (p *Port) Recheck() {
	p.mu.Lock()
	streams := make(map[*conn]*tls.Conn)
	for c := range p.conns {
		if t, ok := c.Conn.(*tls.Conn); ok && !c.ownCalls {
			streams[c] = t
		}
	}
	p.mu.Unlock()
	for c, t := range streams {
		if c.handshakeDone != nil { // else the listener does the TLS
			<-c.handshakeDone // ConnectionState would wait, too, but for a mutex, which stops a simulated clock
		}
		if !p.isTrusted(t.ConnectionState()) {
			_ = c.Close()
		}
	}
}
