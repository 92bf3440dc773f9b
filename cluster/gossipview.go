package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"limpet/discovery"
	"limpet/peer"
	"limpet/raftfsm"
	"limpet/txn"
)

// gossipView has what gossip and the local network show of other processes, and publishes what this
// member is.
type gossipView struct {
	self           *localMember
	loggedClusters map[uint64]bool // other clusters that were logged; only for the goroutine of Run
}

// peerAddresses searches for members by gossip, and returns the peer addresses of those that it
// finds. For a gossip address that does not answer, it returns the same host with this member's
// peer port. The peer port says why the member cannot be joined. And while the token is being
// replaced, it lets this member in although gossip there has the other token.
func (g *gossipView) peerAddresses(ctx context.Context) []string {
	targets := g.search(ctx)
	var out []string
	answers := make(map[string]bool)
	for _, p := range g.self.cfg.Gossip.Peers() {
		if p.Status == discovery.Alive {
			out = append(out, p.Peer)
			answers[p.Gossip] = true
		}
	}
	for _, at := range targets {
		if addr := replacePort(at, g.self.cfg.PeerPort); !answers[at] && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	return out
}

// search lets gossip contact other processes: at the addresses of --join, where they were seen
// last, and on the local network. It returns the gossip addresses that it has tried, host:port.
func (g *gossipView) search(ctx context.Context) []string {
	targets := slices.Concat(g.self.cfg.Join, g.self.cfg.Roster.gossipAddresses())
	if g.self.cfg.Beacon != nil {
		bctx, cancel := context.WithTimeout(ctx, beaconTimeout)
		fromBeacon, err := g.self.cfg.Beacon.Find(bctx)
		cancel()
		if err != nil {
			g.self.log.Debug("the local network could not be asked", "error", err)
		}
		targets = append(targets, fromBeacon...)
	}
	if len(targets) == 0 {
		return nil
	}
	jctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if _, err := g.self.cfg.Gossip.Join(jctx, targets); err != nil {
		g.self.log.Debug("some addresses do not gossip", "error", err)
	}
	return targets
}

// publish lets gossip tell others about this member. It also notes the gossip addresses of the
// cluster's members in the roster, and whether this cluster was recovered as another one.
func (g *gossipView) publish() {
	if g.self.cfg.Gossip == nil {
		return
	}
	d, clients := g.self.Description(), g.self.clientURLs() // not inside Update, whose callback must not call Gossip
	g.self.cfg.Gossip.Update(func(in *discovery.Info) {
		in.ID, in.Cluster, in.State, in.Name = d.ID, d.Cluster, d.Settled(), d.Name
		in.Index, in.Term, in.Recovered = d.Index, d.Term, d.Recovered
		in.Peer, in.Client, in.Expect = d.Address, clients, uint8(g.self.cfg.Expect)
	})
	var gossipAddrs []string
	for _, p := range g.self.cfg.Gossip.Peers() {
		if p.Recovered != 0 && p.Recovered == d.Cluster && p.Status == discovery.Alive {
			g.self.setRecoveredAs(fmt.Sprintf("as cluster %x, by %s", p.Cluster, p.Name))
		}
		if p.Cluster == d.Cluster && p.Status != discovery.Left {
			gossipAddrs = append(gossipAddrs, p.Gossip)
		}
	}
	g.self.cfg.Roster.setGossip(gossipAddrs)
}

// missesMember reports whether gossip does not see one of the cluster's members.
func (g *gossipView) missesMember(n *raftfsm.Node) bool {
	alive := map[uint64]bool{g.self.Identity().Member: true}
	for _, p := range g.self.cfg.Gossip.Peers() {
		if p.Status == discovery.Alive {
			alive[p.ID] = true
		}
	}
	return slices.ContainsFunc(n.Membership().Boards(), func(m *txn.Member) bool { return !alive[m.ID] })
}

// failureText returns with which hosts gossip has failed, and why, and which hosts on the local
// network have another token. It is added to messages about missing members.
func (g *gossipView) failureText() string {
	if g.self.cfg.Gossip == nil {
		return ""
	}
	text := ""
	for _, c := range g.self.cfg.Gossip.Warnings() {
		text += "; " + c
	}
	if g.self.cfg.Beacon != nil {
		if hosts := g.self.cfg.Beacon.OtherKeyHosts(); len(hosts) > 0 {
			// install.sh looks for these words, at the end of the message.
			text += "; limpet runs with another token at " + strings.Join(hosts, ", ")
		}
	}
	return text
}

// foreignProcesses lists the processes that gossip sees and that belong to another cluster or to
// none.
func (g *gossipView) foreignProcesses(own peer.Hello) []string {
	if g.self.cfg.Gossip == nil {
		return nil
	}
	var out []string
	for _, p := range g.self.cfg.Gossip.Peers() {
		if p.Status != discovery.Alive || p.Cluster == own.Cluster {
			continue
		}
		where := "no cluster yet"
		switch {
		case p.Recovered != 0 && p.Recovered == own.Cluster:
			where = "cluster " + hex(p.Cluster) + ", which was recovered from this one by mistake if this one has a leader: then stop its members, and start them with empty data directories"
		case p.Cluster != 0:
			where = "cluster " + hex(p.Cluster)
		}
		out = append(out, fmt.Sprintf("%s at %s: %s", p.Name, p.Gossip, where))
	}
	return out
}

// logOtherClusters logs each other cluster that gossip sees, once.
func (g *gossipView) logOtherClusters() {
	h := g.self.Hello()
	for _, p := range g.self.cfg.Gossip.Peers() {
		if p.Status == discovery.Alive && p.Cluster != 0 && h.Cluster != 0 && p.Cluster != h.Cluster && !g.loggedClusters[p.Cluster] {
			if g.loggedClusters == nil {
				g.loggedClusters = make(map[uint64]bool)
			}
			g.loggedClusters[p.Cluster] = true
			g.self.log.Warn("another cluster with the same token is in sight; two clusters never become one: to move its members here, start them with empty data directories",
				"cluster", hex(p.Cluster), "member", p.Name, "at", p.Gossip)
		}
	}
}
