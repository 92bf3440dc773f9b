package peer

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"
)

// A member that cannot be called, but can call, makes connections in advance. The other member uses them for its own
// calls. The first is the lender, the second the borrower:
//
//	lender    sends a greeting with the purpose Lend or Spare, and gets the answer
//	borrower  sends 1 byte when it needs the connection
//	borrower  sends its own greeting within the same TLS session, and gets the answer
//
// There are two uses:
//
//   - A member behind NAT or a firewall cannot know that. So each member keeps one Spare connection at each other one,
//     and replaces it when it is used. The borrower takes it only if the lender's addresses do not answer.
//   - While the members of a cluster change to TLS, one without TLS cannot call one with TLS. The other direction
//     works, since a member with TLS leaves it out if Config.IsPlain is true. The borrower takes these first.
const (
	// maxUnusedLent is the number of unused connections that Lend keeps ready for a borrower. raft needs several
	// at once.
	maxUnusedLent = 4
	// lentAddr stands for a lent connection in a list of addresses. Errors show it.
	lentAddr = "a connection that it has lent"
	// maxLenders limits the number of processes whose connections are kept. The one that lent longest ago makes room.
	maxLenders = 64
	// addressesBeforeSpare is how many addresses of a member are tried before its spare connection.
	addressesBeforeSpare = 4
	// replacementTime is how long a borrower waits for the next spare connection after it has taken one.
	replacementTime = 3 * time.Second
)

var errNothingLent = errors.New("it has lent no connection")

// Lend makes connections to member id, which does not use TLS, so that it can call this member over them. It
// returns at once. As attempts may fail, call it repeatedly as long as that member has no TLS.
func (p *Port) Lend(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; p.unusedLent[id] < maxUnusedLent && p.ctx.Err() == nil; p.unusedLent[id]++ {
		// Owner: Port; ends with the connection.
		p.wg.Go(func() { p.lend(id) })
	}
}

// lend makes a connection, waits until the borrower calls over it, and serves the call.
func (p *Port) lend(id uint64) {
	c := p.newLentConn(p.ctx, Lend, id, func(string) {})
	p.mu.Lock()
	p.unusedLent[id]--
	p.mu.Unlock()
	if c != nil {
		p.Lend(id) // replaces the connection that is used now
		p.greetAndDispatch(c)
	}
}

// spare is a connection with the purpose Spare that is being made, or waits for its use.
type spare struct {
	cancel context.CancelFunc
	addr   string // empty until it is made; guarded by Port.mu
}

// LendSpare makes a spare connection to the process that has sent answer, unless it has one. It returns at once. The
// port does this itself for members that it calls by their ID.
func (p *Port) LendSpare(answer *Answer) { p.lendSpare(answer, false) }

func (p *Port) lendSpare(answer *Answer, replace bool) {
	id := answer.ID
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.spares[id]
	if p.ctx.Err() != nil || !answer.Route.takesSpare || old != nil && !replace {
		return
	}
	if old != nil {
		old.cancel()
	}
	ctx, cancel := context.WithCancel(p.ctx)
	s := &spare{cancel: cancel}
	p.spares[id] = s
	// Owner: Port; ends with the connection.
	p.wg.Go(func() {
		defer cancel()
		c := p.newLentConn(ctx, Spare, id, func(addr string) {
			p.mu.Lock()
			defer p.mu.Unlock()
			s.addr = addr
		})
		p.mu.Lock()
		if p.spares[id] == s {
			delete(p.spares, id)
		}
		p.mu.Unlock()
		if c != nil {
			p.lendSpare(answer, false)
			p.greetAndDispatch(c)
		}
	})
}

// newLentConn makes a connection to member id and waits until that member needs it. It returns nil if this
// fails, or ctx ends first. Before it waits, it calls onMade with the member's address.
func (p *Port) newLentConn(ctx context.Context, purpose Purpose, id uint64, onMade func(addr string)) *conn {
	c, answer, err := p.dialFirst(ctx, purpose, id, p.cfg.Addresses(id))
	if err != nil {
		return nil
	}
	if purpose == Lend && !c.plain { // the member uses TLS now, so it can call
		_ = c.Close()
		return nil
	}
	c.lent = true
	onMade(answer.Route.Address)
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	_, err = io.ReadFull(c, make([]byte, 1))
	if !stop() || err != nil {
		_ = c.Close()
		return nil
	}
	return c
}

// withLent returns addrs with lentAddr in its place, if member id has lent connections.
func (p *Port) withLent(id uint64, addrs []string) []string {
	from, before := p.borrower.lender(id), addressesBeforeSpare
	switch {
	case from.conns == nil || id == 0:
		return addrs
	case from.needsTLS:
		before = 0
	case p.Route(id).Borrowed:
		// A router that has reconnected has forgotten the spare connection. The second attempt takes its replacement.
		return slices.Insert(slices.Clone(addrs), min(1, len(addrs)), lentAddr, lentAddr)
	}
	return slices.Insert(slices.Clone(addrs), min(before, len(addrs)), lentAddr)
}

// spareDelay returns how long the addresses of a member have before its spare connection is used. That needs fewer
// round trips, and would otherwise win on a slow link.
func (p *Port) spareDelay(id uint64) time.Duration {
	if p.Route(id).Borrowed {
		return 0
	}
	return time.Second
}

// greetOverLent exchanges greetings over a connection that member id has lent.
func (p *Port) greetOverLent(ctx context.Context, purpose Purpose, id uint64) greetResult {
	c, err := p.borrower.borrow(ctx, id, purpose, p.Route(id).Borrowed)
	if err != nil {
		return greetResult{err: err}
	}
	out := p.greeter.greetOver(ctx, c, purpose, id, lentAddr)
	switch {
	case out.err == nil && purpose == Ask:
		p.mu.Lock()
		p.routes[id] = out.answer.Route // for spareDelay
		p.mu.Unlock()
	case out.err != nil && ctx.Err() == nil:
		// The process has probably ended, and callers should learn that at once.
		p.borrower.update(id, func(from *lender) { from.nextUntil = time.Time{} })
	}
	return out
}
