package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/api"
	"limpet/api/ops"
	"limpet/cluster"
	"limpet/discovery"
	"limpet/internal/events"
	"limpet/internal/finding"
	"limpet/internal/localnet"
	"limpet/internal/member/keymemory"
	"limpet/internal/member/kubeservers"
	"limpet/internal/member/settings"
	"limpet/peer"
	"limpet/raftfsm"
	"limpet/server/datadir"
	"limpet/sqlstore"
)

// peering connects a member with the others. It answers them before the member is in a cluster.
type peering struct {
	*environment
	dir             *datadir.Dir
	events          *events.Log
	monitor         *monitor
	kubeServers     kubeservers.Tracker
	tokens          *datadir.TokenStore // nil: the member has no token
	gossip          *discovery.Gossip   // nil: the member does not gossip
	gossipChanged   chan struct{}       // holds one
	beacon          *discovery.Beacon   // nil: there is none
	network         *localnet.Network
	listenAddresses []string // see cluster.Config.PeerListeners
	local           *cluster.Local
	port            *peer.Port
	opening         chan struct{}                  // closed when openPeering returns; gossip runs before that
	store           atomic.Pointer[sqlstore.Store] // nil until it is open
	replica         atomic.Pointer[replica]        // nil until setReplica
	hasOtherHistory atomic.Bool                    // see warnOfOtherHistory
	replaying       chan struct{}                  // of capacity 1; full while a logReplay runs
	// ownRows has what this member gives others of its database: the open store, or the remains of a damaged file.
	ownRows atomic.Pointer[sqlstore.Source]
}

// openPeering opens gossip, and serves other members on the listeners.
func openPeering(
	env *environment, dir *datadir.Dir, listeners []net.Listener, clients *clientPorts, built *builtServices,
) (*peering, error) {
	p := &peering{environment: env, dir: dir, gossipChanged: make(chan struct{}, 1), replaying: make(chan struct{}, 1)}
	p.opening = make(chan struct{})
	defer close(p.opening)
	p.openEvents()
	p.monitor = newMonitor(env, p.events)
	p.network, p.listenAddresses = p.cfg.PeerNetwork(), specificAddresses(listeners)
	self := dir.Identity().Member()
	secure, err := p.cfg.ChoosePeerTLS(self, p.cfg.AcceptsAnybody())
	if err != nil {
		return nil, err
	}
	if secure.Accept == nil {
		warnOfPlainPeers(p.cfg, p.log)
	}
	// Gossip and the port need the tokens, and must follow their changes. Only a member with a replica changes them.
	var opened atomic.Pointer[peering]
	var witnessTLS *tls.Config
	if p.cfg.Tokens != nil {
		witnessTLS = p.cfg.Keyring.TLSForWitness(self)
		p.tokens = datadir.NewTokenStore(dir.Path(), p.cfg.Tokens, p.cfg.Keyring, func() {
			opened.Load().onTokensChanged()
			clients.closeUntrustedClients()
		})
	}
	roster := cluster.OpenRoster(dir.File(datadir.PeersFile))
	roster.SetNetwork(p.network)
	if err := p.openGossip(roster); err != nil {
		return nil, err
	}
	if p.local, err = p.newLocal(secure.Scheme, listeners[0].Addr(), roster, built); err != nil {
		return nil, err
	}
	methods := append(peerMethods(built), cluster.Method(bugReportMethod, p.serveBugReport))
	methods = append(methods, cluster.Method(viewMethod, p.monitor.serveView))
	methods = append(methods, cluster.Method(sharedBackupMethod, built.serveSharedBackup))
	p.port = peer.Open(peer.Config{
		Listeners: listeners, TLS: secure.Accept, CallTLS: secure.Call, IsPlain: p.local.Plain,
		LocalAddr: chooseLocalAddr(p.cfg, p.log), Machine: p.cfg.Machine,
		WitnessTLS: witnessTLS, ServeWitness: p.local.ServeWitness,
		Self: p.local.Hello, Admit: p.admit, CheckAnswer: p.local.CheckRestore, Addresses: p.local.Addresses,
		OnRefusal: p.local.HandleRefusal, OnReached: roster.NoteReached, Network: p.network,
		Services:    p.local.Services(methods, p.imageStream(built), peer.ByteStream("Copies", p.serveCopies)),
		ServeDirect: p.local.ServeDirect, OnPush: p.local.ReceivePush,
		OnStreamBroken: func(member uint64) {
			if s := built.Load(); s != nil {
				p.life.goUntilStop(func() { s.node.CampaignIfEnded(p.life.stopping, member, p.port.Refuses) })
			}
		},
		OnMistakenMember: p.onMistakenMember,
		Notices:          &p.log.Notices, Logger: p.log.Logger,
	})
	p.life.closeAt(stepDisconnect, p.port.Close)
	p.local.SetPort(p.port)
	opened.Store(p)
	return p, nil
}

// admit implements peer.Config.Admit.
func (p *peering) admit(h peer.Hello) *peer.Refusal {
	refusal := p.local.Admit(h)
	if r := p.replica.Load(); r != nil && refusal == nil {
		r.node.NoteGreeting(h.ID)
	}
	return refusal
}

// newLocal returns this member as package cluster sees it. Other members reach it with scheme at addr.
func (p *peering) newLocal(
	scheme string, addr net.Addr, roster *cluster.Roster, built *builtServices,
) (*cluster.Local, error) {
	last, sole, err := raftfsm.LogIndexAndSole(p.dir.RaftLog())
	if err != nil {
		return nil, err
	}
	c := p.cfg
	_, peerURLs := c.PeerURLs()
	_, peerPort, _ := net.SplitHostPort(addr.String())
	clientScheme, clientPort := c.OpenClientPort()
	witnessAddress, _ := settings.WitnessAddress(&c.Config) // Config.Validate returns the error
	cfg := cluster.Config{
		Identity: settings.ClusterIdentity(p.dir.Identity()), SaveIdentity: p.saveClusterIdentity, LastLogIndex: last,
		Name: c.MemberName(), StockName: c.HasStockName(), Board: BoardID(), Version: c.Version,
		Format: raftfsm.EntryFormat, PeerURLs: peerURLs, Scheme: scheme, PeerPort: peerPort,
		ClientURLs: c.AdvertisedClientURLs(), ClientPort: clientPort, ClientScheme: clientScheme,
		Static: c.InitialMembers, InitialToken: c.InitialClusterToken, Existing: c.InitialClusterState == "existing",
		Expect: c.BootstrapExpect, Join: c.JoinAddresses(), Discover: c.Discover, AutoAdd: c.UsesGossip(),
		WitnessAddress: witnessAddress, ExpectWitness: c.ExpectWitness || witnessAddress != "", Election: c.Election,
		Gossip: p.gossip, Beacon: p.beacon, Roster: roster, Logger: p.log.Logger, OnBroken: p.life.fail,
		PeerListeners: p.listenAddresses, Network: p.network, ClusterName: c.ClusterName,
		ServesK3s: c.K3s, OpenClientURLs: settings.OpenClientURLs(&c.Config),
		Hold:          holdFor(c, cmp.Or(p.dir.Identity().RaftDir, c.DataDir)),
		Damage:        p.damage,
		Events:        p.events,
		HasLostWrites: p.hasOtherHistory.Load,
		KeyMemory:     c.Plan().Keys,
		Health:        (&healthReader{peering: p, built: built, shared: settings.Compared(c.Config)}).health,
		// Package cluster calls these only after setReplica.
		KeyGuard:       func() *keymemory.Guard { return p.replica.Load().keyMemory },
		DiskErr:        func() error { return p.replica.Load().diskErr() },
		Data:           p.dataFacts,
		K3s:            p.countK3s,
		NoData:         func() bool { return p.replica.Load().isUnwritten() },
		OnOtherCluster: func(other *cluster.Description) { p.replica.Load().onOtherCluster(other) },
		Backup: func() *cluster.BackupReport {
			if s := built.Load(); s != nil {
				return s.backup.report()
			}
			return nil
		},
	}
	cfg.Site = c.SiteSettings()
	cfg.Site.WasSole, cfg.Site.Revision = sole == cfg.Identity.Member, p.revision
	cfg.Site.OnNeighbour = p.onNeighbour
	cfg.Site.WaitsForAuth = built.waitsForAuth
	if p.tokens != nil { // else the interfaces must be nil
		cfg.Tokens, cfg.WitnessKeys = p.tokens, c.Keyring
	}
	return cluster.New(cfg), nil
}

// revision returns that of the database, or 0 until it is open.
func (p *peering) revision() int64 {
	if store := p.store.Load(); store != nil {
		return store.Rev()
	}
	return 0
}

// setReplica lets the other members use the raft log of this one, and tells them its state.
func (p *peering) setReplica(r *replica) {
	p.replica.Store(r)
	p.local.SetNode(r.node)
}

// saveClusterIdentity saves what package cluster has changed in the identity. Package cluster makes one call at a
// time.
func (p *peering) saveClusterIdentity(changed cluster.Identity) error {
	return p.dir.Update(func(id *datadir.Identity) { setClusterIdentity(id, changed) })
}

func setClusterIdentity(id *datadir.Identity, changed cluster.Identity) {
	id.MemberID, id.Forming, id.Removed, id.Rejoin = datadir.FormatID(changed.Member), changed.Forming, changed.Removed, changed.Rejoin
	id.Advertised, id.InitialToken, id.Site = changed.AdvertisedURLs, changed.InitialToken, changed.Site
	if changed.FormerCluster == 0 {
		id.FormerCluster, id.Replaces = "", ""
	}
	if changed.Cluster != 0 {
		id.ClusterID = datadir.FormatID(changed.Cluster)
	}
}

// chooseLocalAddr returns the address from which this member connects to others; the zero value leaves that to the
// route.
func chooseLocalAddr(c *settings.Start, log *finding.Log) netip.Addr {
	if !c.CallFromAdvertised {
		return netip.Addr{}
	}
	addr, ok := c.OutgoingAddr()
	if !ok {
		log.Warn("connections to other members use the default source address: "+
			"--initial-advertise-peer-urls has only hostnames or loopback addresses", "urls", c.AdvertisePeerURLs)
	}
	return addr
}

// peerMethods returns the methods that other members call on the leader, and to compare their data.
func peerMethods(built *builtServices) []grpc.MethodDesc {
	return []grpc.MethodDesc{
		comparisonMethod(built, "Part", (*comparison).servePart),
		comparisonMethod(built, "Rebuild", (*comparison).serveRebuild),
		curvesMethod(built),
		leaderMethod(built, "MemberAdd", (*api.Server).LeadMemberAdd),
		leaderMethod(built, "MemberRemove", (*api.Server).LeadMemberRemove),
		leaderMethod(built, "MemberUpdate", (*api.Server).LeadMemberUpdate),
		leaderMethod(built, "MemberPromote", (*api.Server).LeadMemberPromote),
		leaderMethod(built, "LeaseKeepAlive", (*api.Server).LeadKeepAlive),
		leaderMethod(built, "LeaseTimeToLive", (*api.Server).LeadTimeToLive),
	}
}

// imageStream describes the stream with which another member gets the database of this one.
func (e *environment) imageStream(built *builtServices) grpc.StreamDesc {
	return peer.ByteStream("Image", func(ctx context.Context, index *wrapperspb.UInt64Value, w io.Writer) error {
		if s := built.Load(); s != nil {
			e.paceCall(ctx)
			return s.node.SendImage(ctx, index.Value, w)
		}
		return raftfsm.ErrStopped
	})
}

// leaderMethod describes a method that returns an error if this member does not lead. It can be called before the
// services are built, when the member does not lead either.
func leaderMethod[Req any, PReq interface {
	*Req
	proto.Message
}, Resp proto.Message](
	built *builtServices, name string, fn func(*api.Server, context.Context, PReq) (Resp, error),
) grpc.MethodDesc {
	return cluster.Method(name, func(ctx context.Context, r PReq) (none Resp, _ error) {
		s := built.Load()
		if s == nil || !s.node.Leading() {
			return none, raftfsm.ErrNotLeader
		}
		return fn(s.api, ctx, r)
	})
}

// comparisonMethod describes a method that returns an error until the services are built.
func comparisonMethod[Req any, PReq interface {
	*Req
	proto.Message
}, Resp proto.Message](
	built *builtServices, name string, fn func(*comparison, context.Context, PReq) (Resp, error),
) grpc.MethodDesc {
	return cluster.Method(name, func(ctx context.Context, r PReq) (none Resp, _ error) {
		s := built.Load()
		if s == nil {
			return none, raftfsm.ErrStopped
		}
		return fn(s.comparison, ctx, r)
	})
}

// specificAddresses returns the IP addresses and ports of listeners, loopback last; none if one listens on all.
func specificAddresses(listeners []net.Listener) []string {
	var others, loopback []string
	for _, l := range listeners {
		switch at, ok := l.Addr().(*net.TCPAddr); {
		case !ok:
		case at.IP.IsUnspecified():
			return nil
		case at.IP.IsLoopback():
			loopback = append(loopback, at.String())
		default:
			others = append(others, at.String())
		}
	}
	return append(others, loopback...)
}

// onTokensChanged makes everything that is encrypted between members use the new tokens. It closes the
// connections of members that have a token which is no longer trusted.
func (p *peering) onTokensChanged() {
	if p.gossip != nil {
		key, more := p.tokens.GossipKeys()
		if err := p.gossip.SetKeys(key, more...); err != nil {
			p.log.Error("gossip has not accepted the keys of the new token: restart this member", "error", err)
		}
	}
	if p.beacon != nil {
		key, more := p.tokens.BeaconKeys()
		if err := p.beacon.SetKeys(key, more...); err != nil {
			p.log.Error("the beacon has not accepted the keys of the new token: restart this member", "error", err)
		}
	}
	p.port.Renew()
	p.port.Recheck()
}

func (p *peering) witnessMetrics() ops.Witness {
	w := p.local.WitnessState()
	return ops.Witness{
		Expected: w.Expected, Up: w.Up, OnlyCopy: w.Overflowed, Damaged: w.Damaged,
		LogBytes: w.LogBytes, MaxLogBytes: w.MaxLogBytes,
	}
}
