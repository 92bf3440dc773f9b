package discovery

import (
	"net/netip"
	"slices"

	"limpet/internal/wait"
)

// chooseAddrFor advertises the address of the route to targets, if no peer was found with the
// present one.
func (g *Gossip) chooseAddrFor(targets []netip.AddrPort) {
	if len(targets) == 0 || len(g.peerAddresses(Alive, Suspect)) > 0 {
		return
	}
	if slices.ContainsFunc(targets, func(t netip.AddrPort) bool { return t.Addr().IsLoopback() }) {
		return // on this machine all addresses work
	}
	g.changeAddr(targets)
}

// chooseAddr returns the address to advertise. It follows the routes to the members that were reached. Without any,
// it follows those to joining, or to the peers if the machine has lost the present address.
func (g *Gossip) chooseAddr(joining []netip.AddrPort) (netip.Addr, error) {
	local, err := g.network.Addresses()
	if err != nil {
		return netip.Addr{}, err
	}
	g.mu.Lock()
	present := g.chosen
	g.mu.Unlock()
	var targets []netip.Addr
	if g.cfg.Routes != nil {
		targets = g.cfg.Routes.HostsInUse()
	}
	if len(targets) == 0 {
		if !present.IsOrdinary() || !slices.Contains(local, present) {
			joining = slices.Concat(joining, g.peerAddresses(Alive, Suspect))
		}
		for _, t := range joining {
			targets = append(targets, t.Addr())
		}
	}
	next, err := g.network.Choose(local, present, targets)
	if err != nil {
		return netip.Addr{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.chosen, g.local = next, local
	return next.IP, nil
}

// changeAddr advertises the result of chooseAddr, if that is another address.
func (g *Gossip) changeAddr(joining []netip.AddrPort) {
	if g.fixedAddr {
		return
	}
	next, err := g.chooseAddr(joining)
	if err != nil {
		g.log.Debug("gossip: keeping the advertised address", "error", err)
		return
	}
	g.mu.Lock()
	addr, down := g.addr, g.isDown
	g.mu.Unlock()
	if next == addr.Addr() && !down {
		return
	}
	if g.replaceList(netip.AddrPortFrom(next, g.bind.Port())) {
		g.log.Info("gossip address has changed", "from", addr.String(), "to", g.Addr())
		g.rejoin()
	}
}

// checkID gives this process a new name if its member has a new ID, for example that under which an
// operator has added it. It also opens memberlist again if that has failed before.
func (g *Gossip) checkID() {
	g.mu.Lock()
	id, addr := g.id, g.addr
	due := id != g.self.ID || g.fixedAddr && g.isDown
	g.mu.Unlock()
	if !due {
		return
	}
	if g.replaceList(addr) {
		g.log.Debug("gossip continues under another name", "member", id)
		g.rejoin()
	}
}

// replaceList replaces memberlist by one with another name, and maybe another address. memberlist
// cannot change the address that it advertises, and others would not accept a new one for a live
// node. It reports whether the new one runs, and logs a failure.
func (g *Gossip) replaceList(to netip.AddrPort) bool {
	g.replacing <- struct{}{}
	defer func() { <-g.replacing }()
	if g.closed {
		return false
	}
	g.updating <- struct{}{} // an Update must reach the new list
	defer func() { <-g.updating }()
	g.mu.Lock()
	old, epoch := g.list, g.epoch+1
	g.epoch, g.isDown = epoch, true // also if this fails, each name is used only once
	g.mu.Unlock()
	if err := old.Shutdown(); err != nil {
		g.log.Debug("gossip: closing the old address", "error", err)
	}
	g.mu.Lock()
	g.self.ID = g.id
	g.table.setSelf(g.id)
	if at, err := netip.ParseAddrPort(g.self.Peer); err == nil && at.Addr() == g.addr.Addr() {
		g.self.Peer = netip.AddrPortFrom(to.Addr(), at.Port()).String() // or peers would first use the old network
	}
	g.mu.Unlock()

	err := g.openList(epoch, to)
	if err != nil {
		g.log.Error("gossip is interrupted; trying again", "error", err)
	}
	return err == nil
}

// rejoin exchanges states with all known peers after the name of this process has changed.
func (g *Gossip) rejoin() {
	if _, err := g.joinAll(g.ctx, g.peerAddresses(Alive, Suspect, Dead)); err != nil {
		g.log.Debug("gossip: not all peers have received the new address", "error", err)
	}
	g.noteIf(g.table.markUnseenDead())
	wait.Signal(g.checkNow)
}
