package discovery

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"

	"github.com/hashicorp/memberlist"

	"limpet/internal/socket"
)

// parseAddresses checks the configured addresses, sets bind and fixedAddr, and returns the address
// to advertise. Port 0 means the port on which the gossip will listen.
func (g *Gossip) parseAddresses() (netip.AddrPort, error) {
	// memberlist needs a numeric address. If it cannot parse one, it listens on all interfaces.
	bind, err := net.ResolveTCPAddr("tcp", g.cfg.Bind)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("gossip address %q (--gossip-address): %w", g.cfg.Bind, err)
	}
	ip, _ := netip.AddrFromSlice(bind.IP)
	if !ip.IsValid() {
		ip = netip.IPv6Unspecified()
	}
	ip = ip.Unmap()
	g.bind = netip.AddrPortFrom(ip, uint16(bind.Port))
	if g.cfg.Key == nil && !ip.IsLoopback() {
		return netip.AddrPort{}, fmt.Errorf("gossip on %s would be unencrypted: give all members one token, or a loopback --gossip-address", g.bind)
	}
	switch {
	case g.cfg.Advertise != "":
		g.fixedAddr = true
		adv, err := net.ResolveTCPAddr("tcp", g.cfg.Advertise)
		if err != nil {
			return netip.AddrPort{}, fmt.Errorf("advertised gossip address %q: %w", g.cfg.Advertise, err)
		}
		a, ok := netip.AddrFromSlice(adv.IP)
		if a = a.Unmap(); !ok || a.IsUnspecified() || adv.Port == 0 {
			return netip.AddrPort{}, fmt.Errorf("advertised gossip address %q: others cannot dial it", g.cfg.Advertise)
		}
		return netip.AddrPortFrom(a, uint16(adv.Port)), nil
	case !ip.IsUnspecified():
		g.fixedAddr = true
		return g.bind, nil
	}
	chosen, err := g.chooseAddr(nil)
	return netip.AddrPortFrom(chosen, 0), err
}

// openList starts the memberlist with this epoch, which advertises addr.
func (g *Gossip) openList(epoch uint32, addr netip.AddrPort) error {
	dialer := net.Dialer{Control: socket.LimitSegments}
	machine := cmp.Or[Machine](g.cfg.Machine, &kernel{Dialer: dialer, log: g.listLog})
	tr, err := listen(machine, g.bind, g.network, g.redirectNode)
	if err != nil {
		return err
	}
	if g.bind.Port() == 0 {
		g.bind = netip.AddrPortFrom(g.bind.Addr(), uint16(tr.GetAutoBindPort()))
	}
	if addr.Port() == 0 {
		addr = netip.AddrPortFrom(addr.Addr(), g.bind.Port())
	}
	g.table.setEpoch(epoch)
	list, err := memberlist.Create(g.listConfig(epoch, addr, tr))
	if err != nil {
		_ = tr.Shutdown()
		return fmt.Errorf("gossip: %w", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.list, g.epoch, g.addr, g.isDown = list, epoch, addr, false
	return nil
}

func (g *Gossip) listConfig(epoch uint32, addr netip.AddrPort, tr *transport) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = nodeName(g.selfID(), g.cfg.Self.Instance, epoch)
	c.Transport, c.Logger, c.Label = tr, g.listLog, g.cfg.Label
	c.BindPort = int(g.bind.Port())
	c.AdvertiseAddr, c.AdvertisePort = addr.Addr().String(), int(addr.Port())
	c.Keyring = g.keys
	c.GossipVerifyIncoming, c.GossipVerifyOutgoing = true, true
	c.GossipInterval, c.PushPullInterval = g.intervals.gossip, g.intervals.pushPull
	c.ProbeInterval, c.ProbeTimeout = g.intervals.probe, g.intervals.probeTimeout
	// Broadcasts are also sent with pings to nodes that are gone (see checkDuplicates), and are then lost.
	c.RetransmitMult = 8
	c.TCPTimeout, c.UDPBufferSize, c.HandoffQueueDepth = streamTimeout, packetSize, handoff
	// States are small, and an attacker could send little that becomes large.
	c.EnableCompression = false
	// A name never gets another address, see nodeName.
	c.DeadNodeReclaimTime = 0
	d := &delegate{g: g, epoch: epoch}
	c.Delegate, c.Events, c.Alive, c.Conflict, c.Ping = d, d, d, d, d
	return c
}
