package discovery

import (
	"net/netip"
	"slices"
)

// memberlist knows one address for each node, which may not work from here. This file replaces its host by the one
// that Config.Routes has.

// AddressOf returns the host:port to which this process sends gossip for a peer.
func (g *Gossip) AddressOf(p Peer) string {
	return g.redirect(p.ID, p.Instance, netip.MustParseAddrPort(p.Gossip)).String()
}

func (g *Gossip) redirect(id, instance uint64, advertised netip.AddrPort) netip.AddrPort {
	if g.cfg.Routes == nil {
		return advertised
	}
	return netip.AddrPortFrom(g.cfg.Routes.HostOf(id, instance, advertised.Addr()), advertised.Port())
}

// redirectNode returns the host:port to use for a node of memberlist that advertises address.
func (g *Gossip) redirectNode(name, address string) string {
	id, instance, _, nameErr := parseName(name)
	advertised, err := netip.ParseAddrPort(address)
	if nameErr != nil || err != nil {
		return address
	}
	return g.redirect(id, instance, advertised).String()
}

// peerAddresses returns AddressOf for the peers with one of these statuses, ordered by ID.
func (g *Gossip) peerAddresses(of ...Status) (all []netip.AddrPort) {
	for _, p := range g.table.peers() {
		if slices.Contains(of, p.Status) {
			all = append(all, netip.MustParseAddrPort(g.AddressOf(p)))
		}
	}
	return all
}

// mayBeBehindNAT reports whether answers of a node may get lost although no firewall blocks UDP. memberlist sends them
// to the advertised address, not to that of the sender.
func (g *Gossip) mayBeBehindNAT(name string) bool {
	id, _, _, err := parseName(name)
	return err == nil && g.cfg.Routes != nil && !g.cfg.Routes.IsDirect(id)
}
