package peer

import (
	"cmp"
	"context"
	"slices"

	"limpet/internal/localnet"
)

// Route says how a connection to a member was made. The zero value means that none was.
type Route struct {
	Address  string // one of Config.Addresses; empty if the connection was borrowed
	Remote   string // the same, with an IP address in place of a name
	Borrowed bool   // the member has made the connection, and lent it
	// Translated is true if the member has seen another sender than this machine: there is NAT on the way.
	Translated bool

	takesSpare  bool   // the member should get a spare connection
	takesDirect bool   // a direct connection to it is possible
	told        string // Hello.Addresses of this member, as the other one has last got them
}

func newRoute(c *conn, addr string, answer *Answer) Route {
	if c.lent {
		return Route{Borrowed: true, told: answer.Route.told}
	}
	return Route{
		Address: addr, Remote: c.RemoteAddr().String(), told: answer.Route.told,
		Translated:  answer.CallerHost != "" && answer.CallerHost != localnet.HostOf(c.LocalAddr().String()),
		takesSpare:  answer.Borrows && !c.plain, // without TLS, it gets connections by Lend
		takesDirect: answer.Direct,
	}
}

// Route returns how member id was last reached.
func (p *Port) Route(id uint64) Route {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routes[id]
}

func (p *Port) noteRoute(answer *Answer) {
	p.mu.Lock()
	p.routes[answer.ID] = answer.Route
	p.mu.Unlock()

	if p.cfg.CallTLS != nil { // the certificate is checked against the name, so the IP address cannot replace it
		answer.Route.Remote = answer.Route.Address
	}
	if p.cfg.OnReached != nil {
		p.cfg.OnReached(answer)
	}
}

// checkRoute lends member id a spare connection if it has none. If a connection to it does not use the first of its
// addresses that works, it moves the traffic there. So that returns to its network after an outage.
func (p *Port) checkRoute(ctx context.Context, id uint64) {
	defer p.checkSpare(id)
	addrs := p.cfg.Addresses(id)
	if p.Route(id).told != p.cfg.Self().Addresses {
		p.tellAddresses(ctx, id, addrs)
	}
	rank := func(addr string) int { return slices.Index(append(slices.Clip(addrs), lentAddr), addr) }
	worst := rank(cmp.Or(p.Route(id).Address, lentAddr))
	p.open.each(func(c *conn) {
		if c.callee == id && (c.ownRaft || c.ownCalls) {
			worst = max(worst, rank(c.addr))
		}
	})
	if worst <= 0 || p.borrower.lender(id).needsTLS {
		return
	}
	// The addresses in use take part, since new connections would return to one that is much faster.
	answer, err := p.greetAndClose(ctx, Identify, id, addrs)
	if err != nil || answer.Cluster != p.cfg.Self().Cluster || rank(answer.Route.Address) >= worst {
		return
	}
	p.noteRoute(answer)
	p.clients.retire(id)
	p.open.closeMatching(func(c *conn) bool { return c.callee == id && c.ownRaft && c.addr != answer.Route.Address })
}

// checkSpare lends member id a spare connection if it has none at the address in use.
func (p *Port) checkSpare(id uint64) {
	p.mu.Lock()
	route, s := p.routes[id], p.spares[id]
	isElsewhere := s != nil && s.addr != "" && s.addr != route.Address
	p.mu.Unlock()

	p.lendSpare(&Answer{Hello: Hello{ID: id}, Route: route}, isElsewhere)
}

// tellAddresses sends member id a greeting. Connections may last for months, and it would not learn of new addresses.
func (p *Port) tellAddresses(ctx context.Context, id uint64, addrs []string) {
	answer, err := p.greetAndClose(ctx, Ask, id, p.withLent(id, addrs))
	if err != nil {
		return // the next probe tries again
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if route, ok := p.routes[id]; ok {
		route.told = answer.Route.told
		p.routes[id] = route
	}
}
