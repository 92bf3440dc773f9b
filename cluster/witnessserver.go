package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"limpet/cluster/peer"
	"limpet/internal/protocol"
	"limpet/internal/site"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/raftfsm/witness/link"
)

const (
	// maxWitnessLinks bounds the witnesses that wait to join.
	maxWitnessLinks = 8
	// witnessPause is the pause between two attempts to connect to the witness, and between two checks whether it
	// must be told something.
	witnessPause = 500 * time.Millisecond
	// witnessRefusalPause is the pause after the other side has answered, but no link was made.
	witnessRefusalPause = 5 * time.Second
	// witnessSilence is how long a link may be silent before a second one is tried.
	witnessSilence = time.Second
)

// witnessServer makes the links with witnesses, and keeps each one informed about the cluster. All methods may be
// called concurrently.
type witnessServer struct {
	*witnessLinks
	self       *raftMember
	address    string // MemberConfig.WitnessAddress
	isExpected bool   // MemberConfig.ExpectWitness

	// The fields below need witnessLinks.mu.
	lostOverflowed time.Time         // when a witness was lost whose log had overflowed; zero if that is over
	failures       map[string]string // by address: why the last attempt to connect has failed

	// The last witness that was refused as too old or too new, and why. Both are zero after the next link.
	mismatchID uint64
	mismatch   string
}

// serveWitness is serve for a connection that a witness has made.
func (w *witnessServer) serveWitness(conn peer.WitnessConn) error { return w.serve(conn, "", nil) }

// serve uses a connection until it ends. It returns an error if it does not become a link. dialed is the address
// that this member has called; empty if the witness has called. If silent is set, the connection is used only if it
// overtakes that link.
func (w *witnessServer) serve(conn peer.WitnessConn, dialed string, silent *witnessLink) error {
	defer func() { _ = conn.Close() }()
	h := w.self.Hello()
	if w.self.Identity().Forming {
		return errNoCluster
	}
	c, err := link.Greet(conn, link.Hello{
		ID: h.ID, Instance: h.Instance, Cluster: h.Cluster, Name: h.Name, Version: h.Version,
		ElectionMs: w.self.cfg.Election.Milliseconds(), CanTest: true,
	})
	if err != nil {
		return err
	}
	l := &witnessLink{Client: c, address: dialed, token: w.self.cfg.WitnessKeys.WitnessIssuer(conn.Certificates())}
	if dialed == "" {
		l.address = replacePort(conn.RemoteAddr().String(), strconv.Itoa(int(uint16(c.Witness.Port))))
	}
	refusal := w.check(w.self.membership(), c.Witness)
	if errors.Is(refusal, protocol.ErrMismatch) {
		w.noteMismatch(c.Witness.ID, refusal.Error())
	}
	if refusal == nil {
		conn.SetMember(c.Witness.ID)
	}
	ctx, cancel := context.WithCancel(context.Background())
	// Owner: this call; ends with the connection.
	go func() {
		defer cancel()
		w.self.log.Debug("a link with a witness has ended", "member", hex(c.Witness.ID), "error", c.Run())
	}()
	switch {
	case refusal != nil:
		_ = c.Inform(ctx, link.Info{Refused: refusal.Error()}) // it is refused either way
	case silent == nil || l.overtakes(ctx, silent):
		defer w.add(l)()
		w.keepInformed(ctx, l)
	}
	c.Close()
	<-ctx.Done()
	return refusal
}

// overtakes reports whether the witness answers on l, while old stays silent. This is the rule of package peer for
// connections after an outage. A witness that waits for its disk answers on neither link, and then on both. The second
// ping gives the answer on old the time to arrive.
func (l *witnessLink) overtakes(ctx context.Context, old *witnessLink) bool {
	for range 2 {
		if _, err := l.Call(ctx, link.Request{Op: link.Ping}); err != nil {
			return false
		}
	}
	return old.Silence() >= witnessSilence
}

// check returns why a witness gets no link.
func (w *witnessServer) check(ms *raftfsm.Membership, h link.Hello) error {
	m, old := ms.Member(h.ID), w.lookup(h.ID)
	switch {
	case m != nil && !m.Witness, link.CheckName(h.Name) != nil, len(h.Version) > 100, !strconv.CanBackquote(h.Version):
		return errors.New("its ID, name or version is not valid")
	case m == nil && old == nil && len(w.all()) >= maxWitnessLinks:
		return errors.New("too many witnesses ask to join")
	case old != nil && old.Witness.Instance != h.Instance:
		ctx, cancel := context.WithTimeout(context.Background(), aliveTimeout)
		defer cancel()
		if _, err := old.Call(ctx, link.Request{Op: link.Ping}); err == nil {
			return fmt.Errorf("witness %x is already running at %s as another process: "+
				"one of the two data directories is a copy", h.ID, old.address)
		}
	}
	return protocol.Check(w.self.Hello().Member(), h.Member())
}

// noteMismatch records why a witness cannot work with this member. It logs each new reason.
func (w *witnessServer) noteMismatch(id uint64, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mismatch != reason {
		w.self.log.Warn("refused a witness", "member", fmt.Sprintf("%x", id), "reason", reason)
	}
	w.mismatchID, w.mismatch = id, reason
}

// mismatchWith returns what noteMismatch has recorded for a witness; empty if nothing.
func (w *witnessServer) mismatchWith(id uint64) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if id != w.mismatchID {
		return ""
	}
	return w.mismatch
}

// add makes l the link with its witness, and closes an older one. The result undoes it.
func (w *witnessServer) add(l *witnessLink) (remove func()) {
	id := l.Witness.ID
	w.mu.Lock()
	old := w.byID[id]
	w.byID[id] = l
	clear(w.failures)
	w.mismatchID, w.mismatch = 0, ""
	w.mu.Unlock()
	if old != nil {
		old.Close()
	}
	w.self.Wake()
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.byID[id] == l {
			delete(w.byID, id)
			if w.lostOverflowed = (time.Time{}); l.report().Overflowed {
				w.lostOverflowed = time.Now()
			}
		}
	}
}

// keepInformed tells a witness each change of the cluster, until ctx ends. It also renews its credentials.
func (w *witnessServer) keepInformed(ctx context.Context, l *witnessLink) {
	n := w.self.node
	var told *link.Info
	for ctx.Err() == nil {
		applied := n.Status().Applied // read first, so that the rest is at least as new
		info := w.infoFor(l)
		message, token := info, w.tokenOf(l)
		if ms := n.Membership(); ms.Member(l.Witness.ID) != nil && token != ms.Rotation.To && w.self.cfg.Tokens.Fingerprints()[0] == ms.Rotation.To {
			if credentials, issuer, err := w.self.cfg.WitnessKeys.IssueWitness(); err == nil {
				message.Credentials, token = credentials, issuer
			}
		}
		// A witness with another log may not be ready to drop it yet.
		hasOtherLog := strings.HasSuffix(info.Waiting, site.NeedsEmptyLog)
		if hasOtherLog || !reflect.DeepEqual(&message, told) {
			if message.Applied = applied; l.Inform(ctx, message) == nil {
				if told == nil && info.Voter {
					w.self.noteIdleWitness(l.Newest())
				}
				w.mu.Lock()
				told, l.token = &info, token
				w.mu.Unlock()
			} else {
				wait.Sleep(ctx.Done(), witnessRefusalPause)
			}
		}
		if info.Voter && l.Newest().Is(link.WantsTest) && n.Leader() != 0 {
			w.testBoards(ctx, l)
		}
		if info.Voter {
			w.serveTurn(ctx, l)
		}
		wait.Sleep(ctx.Done(), witnessPause)
	}
}

func (w *witnessServer) infoFor(l *witnessLink) link.Info {
	ms, id := w.self.membership(), l.Witness.ID
	info := link.Info{Voter: hasVote(w.self.node, id), Removed: w.self.hasLeft(id), Recovered: ms.Recovered}
	if from := w.self.Identity().Site; len(ms.Boards()) > 1 && !from.IsTrial { // one board alone may be a mistake
		info.Recovered = cmp.Or(info.Recovered, uint64(from.From))
		if site.Replaces(from.Origin, site.ID(l.Witness.Cluster)) { // it may have missed a cluster in between
			info.Recovered = l.Witness.Cluster
		}
	}
	if !info.Voter {
		info.Waiting, _ = w.waitingFor(l)
	}
	for _, m := range ms.Boards() {
		b := link.Board{ID: m.ID, Name: m.Name}
		for _, u := range m.PeerURLs {
			if address := addressOf([]string{u}); !strings.HasPrefix(address, peer.UnixPrefix) {
				b.Addresses = append(b.Addresses, address)
			}
		}
		if m.Started() {
			info.Boards = append(info.Boards, b)
		}
	}
	return info
}

// dial connects to the witness whenever there is no link with it, or a silent one, until ctx ends.
func (w *witnessServer) dial(ctx context.Context, port *peer.Port) {
	var wg sync.WaitGroup
	defer wg.Wait()

	type attempt struct {
		address string
		silent  *witnessLink
	}
	var busy sync.Map // the attempts of the goroutines below
	begin := func(a attempt) {
		if _, was := busy.LoadOrStore(a, true); was {
			return
		}
		// Owner: this call; ends with ctx.
		wg.Go(func() {
			defer busy.Delete(a)
			w.dialOnce(ctx, port, a.address, a.silent)
		})
	}

	for ; ctx.Err() == nil && w.self.cfg.WitnessKeys != nil; wait.Tick(ctx.Done(), w.dialPause()) {
		for _, address := range w.addresses() {
			begin(attempt{address: address})
		}
		for _, l := range w.all() {
			if l.Silence() >= witnessSilence && !strings.HasSuffix(l.address, ":0") {
				begin(attempt{l.address, l})
			}
		}
	}
}

// dialPause returns the time between two rounds of dial. It is longer in a cluster without a witness.
func (w *witnessServer) dialPause() time.Duration {
	if w.address == "" && w.self.membership().Witness() == nil {
		return stepInterval
	}
	return witnessPause
}

// addresses returns where a witness without a link may be.
func (w *witnessServer) addresses() (out []string) {
	m := w.self.membership().Witness()
	if m != nil && w.lookup(m.ID) != nil || w.self.Identity().Forming {
		return nil
	}
	if m != nil && len(w.all()) == 0 { // another witness may have that address now
		if address := addressOf(m.PeerURLs); !strings.HasSuffix(address, ":0") {
			out = append(out, address)
		}
	}
	if w.address != "" {
		out = append(out, w.address)
	}
	return out
}

func (w *witnessServer) dialOnce(ctx context.Context, port *peer.Port, address string, silent *witnessLink) {
	conn, err := port.DialWitness(ctx, address)
	if err == nil {
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		err = w.serve(conn, address, silent)
	}
	if err == nil {
		return
	}
	w.mu.Lock()
	w.failures[address] = link.Explain(err)
	w.mu.Unlock()
	if op := new(net.OpError); !errors.As(err, &op) || op.Op != "dial" {
		wait.Sleep(ctx.Done(), witnessRefusalPause)
	}
}

// failureText returns why this member could not connect to the witness, in parentheses; empty if it has not tried.
func (w *witnessServer) failureText() (text string) {
	addresses := slices.Compact(w.addresses())
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, address := range addresses {
		if reason := w.failures[address]; reason != "" {
			text += " (" + address + ": " + reason + ")"
		}
	}
	return text
}
