package server

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"limpet/cluster"
	"limpet/discovery"
	"limpet/internal/localnet"
	"limpet/internal/wait"
	"limpet/server/settings"
)

// openGossip opens gossip, and the beacon if gossip reaches other machines.
func (p *peering) openGossip(roster *cluster.Roster) (err error) {
	if !p.cfg.UsesGossip() {
		return nil
	}
	var key []byte
	var more [][]byte
	if p.tokens != nil {
		key, more = p.tokens.GossipKeys()
	}
	bind := p.cfg.GossipBind()
	advertise := ""
	if _, urls := p.cfg.PeerURLs(); len(urls) > 0 {
		advertise = gossipAddress(urls[0], bind)
	} else if len(p.listenAddresses) > 0 && listensOnAll(bind) && !p.cfg.PeersAreLocal() {
		advertise = gossipAddress("//"+p.listenAddresses[0], bind)
	}
	p.gossip, err = discovery.Open(discovery.Config{
		Bind: bind, Advertise: advertise, Key: key, MoreKeys: more, Label: "limpet",
		Self: discovery.Info{
			ID: p.dir.Identity().Member(), Instance: roster.Instance(), Name: p.cfg.MemberName(),
			Version: p.cfg.Version,
		},
		Logger: p.log.Logger, Machine: p.cfg.Machine, Network: p.network, Routes: roster,
		OnChange:      func() { wait.Signal(p.gossipChanged) },
		OnDuplicateID: p.onDuplicateID, OnWarning: p.onGossipWarning,
	})
	if err != nil {
		return err
	}
	p.life.closeAt(stepDisconnect, p.gossip.Close)
	if len(p.cfg.Join) > 0 && p.cfg.PodService() != "" {
		return nil // DNS names all members, and a beacon would also reach other namespaces
	}
	if key != nil && (p.cfg.Machine == nil || p.cfg.BroadcastMachine() != nil) && !settings.IsLoopback(bind) {
		p.openBeacon()
	}
	return nil
}

// listensOnAll reports whether host:port means all interfaces.
func listensOnAll(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "" || net.ParseIP(host).IsUnspecified()
}

// gossipAddress returns the address of gossip for other members: that in the peer URL, with the port of gossip. It
// returns an empty string if the URL has the name of a host, or gossip takes any port.
func gossipAddress(peerURL, bind string) string {
	u, err := url.Parse(peerURL)
	if err != nil || net.ParseIP(u.Hostname()) == nil {
		return ""
	}
	_, port, _ := net.SplitHostPort(bind)
	if n, err := strconv.Atoi(port); err != nil || n == 0 {
		return ""
	}
	return net.JoinHostPort(u.Hostname(), port)
}

// openBeacon opens the beacon, by which members on the local network find each other. A member can do without:
// for example, another member on this machine may use the port.
func (p *peering) openBeacon() {
	key, more := p.tokens.BeaconKeys()
	beacon, err := discovery.OpenBeacon(discovery.BeaconConfig{
		Key: key, MoreKeys: more,
		Self:   p.announcedAddresses,
		Logger: p.log.Logger, Network: p.network, Machine: p.cfg.BroadcastMachine(),
	})
	if err != nil {
		const text = "members on the local network cannot be discovered automatically"
		p.log.Notices.Add("beacon", text, "error", err)
		p.log.Warn(text, "error", err)
		return
	}
	p.beacon = beacon
	p.life.callAt(stepCloseHelpers, func() { _ = beacon.Close() })
}

// announcedAddresses returns the gossip addresses for the beacon. Unless the settings name one, that is also the
// address on the link where the beacon is asked.
func (p *peering) announcedAddresses() []string {
	address := p.gossip.Addr()
	if _, port, err := net.SplitHostPort(address); err == nil && p.gossip.Addresses() != nil {
		return []string{address, ":" + port}
	}
	return []string{address}
}

// closeMovedConnections closes the connections to a member when it ceases to advertise the address in use.
func (p *peering) closeMovedConnections(ctx context.Context) {
	addresses := make(map[uint64]string)
	for wait.For(ctx.Done(), p.gossipChanged) {
		for _, other := range p.gossip.Peers() {
			if other.Status != discovery.Alive || other.Peer == "" {
				continue
			}
			if before, known := addresses[other.ID]; known && before != other.Peer {
				p.log.Info("a member has moved", "member", fmt.Sprintf("%x", other.ID), "name", other.Name,
					"from", before, "to", other.Peer)
				if inUse := p.port.Route(other.ID).Address; inUse == "" || inUse == before {
					p.port.CloseConnections(other.ID)
				}
			}
			addresses[other.ID] = other.Peer
		}
		p.local.Wake()
	}
}

// onGossipWarning is called with a warning that gossip has logged about another machine. limpet status shows it,
// too.
func (p *peering) onGossipWarning(remote, advice string) {
	host := localnet.HostOf(remote)
	key, seen := "gossip "+host+" "+advice, time.Now()
	p.log.Notices.Add(key, advice, "remote", remote)
	hasJoinedSince := func(other discovery.Peer) bool {
		at, _, _ := net.SplitHostPort(other.Gossip)
		return at == host && other.Status == discovery.Alive && other.Since.After(seen)
	}
	p.log.Notices.EndWhen(key, func() bool { return slices.ContainsFunc(p.gossip.Peers(), hasJoinedSince) })
}

// onDuplicateID is called when two processes have the same member ID. If it is that of this member, the one that
// started later stops.
func (p *peering) onDuplicateID(id uint64, here, there string) {
	const text = "two processes run with the same data directory, or a copy of it"
	p.log.Notices.Add("conflict "+there, text, "member", fmt.Sprintf("%x", id), "here", here, "there", there)
	p.log.Error(text, "member", fmt.Sprintf("%x", id), "here", here, "there", there)
	<-p.opening
	if id != p.dir.Identity().Member() || p.local == nil { // without local, the start has failed already
		return
	}
	if !wait.IsClosed(p.life.serving) && !p.local.Site().JudgesCopies() { // else the other process stops
		p.life.fail(fmt.Errorf("%w (it runs at %s)", cluster.ErrCopy, there))
	}
}
