package server

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strconv"

	"limpet/cluster"
	"limpet/discovery"
)

// openGossip opens gossip, and the beacon if gossip reaches other machines.
func (s *Server) openGossip(roster *cluster.Roster) (err error) {
	if !s.cfg.usesGossip() {
		return nil
	}
	var key []byte
	var more [][]byte
	if s.tokens != nil {
		key, more = s.tokens.GossipKeys()
	}
	bind := s.cfg.GossipAddress
	if bind == "" {
		bind = "127.0.0.1"
		if key != nil && !s.cfg.peersAreLocal() {
			bind = "0.0.0.0"
		}
	}
	if _, _, err := net.SplitHostPort(bind); err != nil {
		bind = net.JoinHostPort(bind, gossipPort)
	}
	advertise := ""
	if _, urls := s.cfg.peerURLs(); len(urls) > 0 {
		advertise = gossipAddress(urls[0], bind)
	}
	s.gossip, err = discovery.Open(discovery.Config{
		Bind: bind, Advertise: advertise, Key: key, MoreKeys: more, Label: "limpet",
		Self:   discovery.Info{ID: s.dir.Identity().Member(), Instance: roster.Instance(), Name: s.cfg.memberName(), Version: s.cfg.Version},
		Logger: s.log, Machine: s.cfg.Machine,
		OnChange: func() { s.onGossipChange() }, OnDuplicateID: s.onDuplicateID, OnWarning: s.onGossipWarning,
	})
	if err != nil || key == nil || s.cfg.Machine != nil {
		return err
	}
	if host, _, _ := net.SplitHostPort(bind); !isLoopback(host) {
		s.openBeacon()
	}
	return nil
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
func (s *Server) openBeacon() {
	key, more := s.tokens.BeaconKeys()
	beacon, err := discovery.OpenBeacon(discovery.BeaconConfig{
		Key: key, MoreKeys: more,
		Self:   func() []string { return []string{s.gossip.Addr()} },
		Logger: s.log,
	})
	if err != nil {
		const text = "members on the local network cannot be found without help"
		s.notices.Add("beacon", text, "error", err)
		s.log.Warn(text, "error", err)
		return
	}
	s.beacon = beacon
}

// onGossipChange is called when gossip has found out something about a member. It does not block.
func (s *Server) onGossipChange() {
	select {
	case s.gossipChanged <- struct{}{}:
	default:
	}
}

// closeMovedConnections closes the connections to a member when gossip finds it at another address.
func (s *Server) closeMovedConnections(ctx context.Context) {
	addresses := make(map[uint64]string)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.gossipChanged:
		}
		for _, p := range s.gossip.Peers() {
			if p.Status != discovery.Alive || p.Peer == "" {
				continue
			}
			if before, known := addresses[p.ID]; known && before != p.Peer {
				s.log.Info("a member has moved", "member", fmt.Sprintf("%x", p.ID), "name", p.Name, "from", before, "to", p.Peer)
				s.peerPort.CloseConnections(p.ID)
			}
			addresses[p.ID] = p.Peer
		}
		s.local.Wake()
	}
}

// onGossipWarning is called with a warning that gossip has logged about another machine. limpet status shows it,
// too.
func (s *Server) onGossipWarning(remote, advice string) {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	s.notices.Add("gossip "+host+" "+advice, advice, "remote", remote)
}

// onDuplicateID is called when two processes have the same member ID. If it is that of this member, the one that
// started later stops.
func (s *Server) onDuplicateID(id uint64, here, there string) {
	const text = "two processes run with the same data directory, or a copy of it"
	s.notices.Add("conflict "+there, text, "member", fmt.Sprintf("%x", id), "here", here, "there", there)
	s.log.Error(text, "member", fmt.Sprintf("%x", id), "here", here, "there", there)
	if id != s.dir.Identity().Member() {
		return
	}
	select {
	case <-s.serving: // the other process stops
	default:
		s.fail(fmt.Errorf("%w (it runs at %s)", cluster.ErrCopy, there))
	}
}
