package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

const (
	// maxTargets limits the addresses of one Join.
	maxTargets = 64
	// joinsAtOnce limits how many states are exchanged at the same time for one Join.
	joinsAtOnce = 8
)

// Join exchanges states with the processes at addrs, and so learns about all members that they
// know. An address is host:port, or host with this member's port; a name can have several. Join
// returns how many other processes it has reached. It returns an error only if there were any to
// reach and it has reached none. It may be called at any time.
func (g *Gossip) Join(ctx context.Context, addrs []string) (reached int, err error) {
	var targets []netip.AddrPort
	var errs []error
	for _, addr := range addrs {
		found, err := resolve(ctx, addr, g.bind.Port())
		errs = append(errs, err)
		targets = append(targets, found...)
	}
	targets = g.withoutSelf(targets)
	g.chooseAddrFor(targets)
	known := append(g.peerAddresses(Alive, Suspect), targets...)
	reached, err = g.joinAll(ctx, targets)
	if reached == 0 {
		return 0, errors.Join(append(errs, err)...)
	}
	g.exchangeWithNew(known)
	return reached, nil
}

// exchangeWithNew exchanges states with the peers that are not in known. Then all of them know this
// process at once. Gossip alone takes longer, since it loses packets.
func (g *Gossip) exchangeWithNew(known []netip.AddrPort) {
	isKnown := func(a netip.AddrPort) bool { return slices.Contains(known, a) }
	unmet := slices.DeleteFunc(g.peerAddresses(Alive, Suspect), isKnown)
	unmet = unmet[:min(len(unmet), maxTargets)]
	g.goUntilClose(func() {
		if _, err := g.joinAll(g.ctx, unmet); err != nil {
			g.log.Debug("gossip: not all peers were reached", "error", err)
		}
	})
}

// withoutSelf returns the different targets without this process.
func (g *Gossip) withoutSelf(targets []netip.AddrPort) []netip.AddrPort {
	self := []netip.AddrPort{g.advertised(), g.bind}
	if g.bind.Addr().IsUnspecified() {
		local, err := g.network.Addresses()
		if err != nil {
			g.log.Debug("gossip: addresses of this machine", "error", err)
		}
		for _, a := range local {
			self = append(self, netip.AddrPortFrom(a.IP, g.bind.Port()))
		}
	}
	var rest []netip.AddrPort
	for _, t := range targets {
		if !slices.Contains(self, t) && !slices.Contains(rest, t) && len(rest) < maxTargets {
			rest = append(rest, t)
		}
	}
	return rest
}

// joinAll exchanges states with all targets, some at a time.
func (g *Gossip) joinAll(ctx context.Context, targets []netip.AddrPort) (reached int, err error) {
	if len(targets) == 0 {
		return 0, nil
	}
	results := make(chan error, len(targets)) // large enough for all, so that exchangeAll never blocks on it
	if !g.goUntilClose(func() { g.exchangeAll(ctx, targets, results) }) {
		return 0, ErrClosed
	}
	var errs []error
	for range targets {
		select {
		case err := <-results:
			if err == nil {
				reached++
			} else {
				errs = append(errs, err)
			}
		case <-ctx.Done():
			return reached, errors.Join(append(errs, ctx.Err())...)
		case <-g.ctx.Done():
			return reached, ErrClosed
		}
	}
	return reached, errors.Join(errs...)
}

// exchangeAll exchanges states with each target, at most joinsAtOnce at a time.
func (g *Gossip) exchangeAll(ctx context.Context, targets []netip.AddrPort, results chan<- error) {
	list := g.currentList()
	turn := make(chan struct{}, joinsAtOnce)
	for _, t := range targets {
		select {
		case turn <- struct{}{}:
		case <-ctx.Done():
			return
		case <-g.ctx.Done():
			return
		}
		// Owner: the Gossip; ends after streamTimeout, or when Close closes the connection.
		g.wg.Go(func() {
			_, err := list.Join([]string{t.String()})
			<-turn
			results <- err
		})
	}
}

// goUntilClose runs fn in a goroutine that Close waits for. It returns false after Close.
func (g *Gossip) goUntilClose(fn func()) bool {
	g.replacing <- struct{}{}
	defer func() { <-g.replacing }()
	if g.closed {
		return false
	}
	g.wg.Go(fn) // Owner: the Gossip; ends with its life.
	return true
}

// tryDead tries to reach the next dead member after last, ordered by ID, and returns its ID. After
// a partition both sides consider each other dead, and memberlist soon forgets dead nodes.
func (g *Gossip) tryDead(last uint64) uint64 {
	dead := slices.DeleteFunc(g.table.peers(), func(p Peer) bool { return p.Status != Dead })
	if len(dead) == 0 {
		return last
	}
	i, found := slices.BinarySearchFunc(dead, last, func(p Peer, id uint64) int { return cmp.Compare(p.ID, id) })
	if found {
		i++
	}
	next := dead[i%len(dead)]
	at := netip.MustParseAddrPort(g.AddressOf(next))
	if _, err := g.joinAll(g.ctx, []netip.AddrPort{at}); err != nil {
		g.log.Debug("gossip: a dead peer is still unreachable", "member", fmt.Sprintf("%x", next.ID), "error", err)
	}
	return next.ID
}
