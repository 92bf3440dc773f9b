package server

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"limpet/api"
	"limpet/cluster"
	"limpet/peer"
	"limpet/raftfsm"
	"limpet/server/datadir"
	"limpet/trust"
)

// peerTLS is how members speak to each other.
type peerTLS struct {
	scheme string                        // http or https
	accept *tls.Config                   // nil: without TLS
	call   func(host string) *tls.Config // nil: with accept
}

// choosePeerTLS returns how members speak: with certificates that an operator has given, else with those that
// come from the token, else as PeerAutoTLS says.
func (s *Server) choosePeerTLS() (peerTLS, error) {
	self := s.dir.Identity().Member()
	switch {
	case s.peerCerts != nil:
		return peerTLS{scheme: "https", accept: s.peerCerts.Server(), call: s.peerCerts.Client}, nil
	case s.cfg.acceptsAnybody():
		accept, err := trust.AnybodyTLS(self)
		return peerTLS{scheme: "https", accept: accept}, err
	case s.tokens != nil:
		return peerTLS{scheme: "https", accept: s.cfg.keyring.MemberTLS(self)}, nil
	}
	return peerTLS{scheme: "http"}, nil
}

// openPeers opens gossip and the port for other members.
func (s *Server) openPeers(context.Context) error {
	secure, err := s.choosePeerTLS()
	if err != nil {
		return err
	}
	if secure.accept == nil {
		s.warnOfPlainPeers()
	}
	roster := cluster.OpenRoster(s.dir.File(datadir.PeersFile))
	if err := s.openGossip(roster); err != nil {
		return err
	}
	_, advertisedPeerURLs := s.cfg.peerURLs()
	clientScheme, clientPort := s.cfg.openClientPort()
	_, peerPort, _ := net.SplitHostPort(s.peerListeners[0].Addr().String())
	last, err := raftfsm.LogIndex(s.dir.RaftLog())
	if err != nil {
		return err
	}
	var tokens cluster.Tokens // must be a nil interface if there is no token
	if s.tokens != nil {
		tokens = s.tokens
	}
	witnessKeys, witnessTLS := s.witnessTrust()
	witnessAddress, _ := s.cfg.witnessAddress() // Config.Validate returns the error
	s.local = cluster.New(cluster.Config{
		Identity: clusterIdentity(s.dir.Identity()), SaveIdentity: s.saveClusterIdentity, LastLogIndex: last,
		Name: s.cfg.memberName(), StockName: s.cfg.hasStockName(), Board: boardID("/sys"), Version: s.cfg.Version, Format: raftfsm.EntryFormat,
		PeerURLs: advertisedPeerURLs, ClientURLs: s.cfg.advertisedClientURLs(), ClientPort: clientPort, ClientScheme: clientScheme,
		Scheme: secure.scheme, PeerPort: peerPort,
		Static: s.cfg.initialMembers, InitialToken: s.cfg.InitialClusterToken, Existing: s.cfg.InitialClusterState == "existing",
		Expect: s.cfg.BootstrapExpect, Join: s.cfg.joinAddresses(), Discover: s.cfg.Discover,
		AutoAdd: s.cfg.usesGossip(), DiskErr: s.diskErr, Backup: s.backupReport,
		NoData: s.isUnwritten, OnOtherCluster: s.onOtherCluster,
		WitnessKeys: witnessKeys, WitnessAddress: witnessAddress, ExpectWitness: s.cfg.ExpectWitness || witnessAddress != "", Election: s.cfg.Election,
		Tokens: tokens, Gossip: s.gossip, Beacon: s.beacon, Roster: roster, Logger: s.log, OnBroken: s.fail,
	})
	methods, images := s.comparison.peerMethods()
	s.peerPort = peer.Open(peer.Config{
		Listeners: s.peerListeners, TLS: secure.accept, CallTLS: secure.call, IsPlain: s.local.Plain, LocalAddr: s.chooseLocalAddr(),
		WitnessTLS: witnessTLS, ServeWitness: s.local.ServeWitness, Machine: s.cfg.Machine,
		Self: s.local.Hello, Admit: s.local.Admit, CheckAnswer: s.local.CheckRestore, Addresses: s.local.Addresses, OnRefusal: s.local.HandleRefusal,
		Services: s.local.Services(append(methods, s.leaderMethods()...), images), OnStreamBroken: s.onStreamBroken, Notices: &s.notices, Logger: s.log,
	})
	s.local.SetPort(s.peerPort)
	s.openAdmin()
	return nil
}

// onStreamBroken is called when a raft stream from another member has broken. It does not block.
func (s *Server) onStreamBroken(member uint64) {
	if s.isBuilt() {
		s.goUntilStop(func() { s.node.CampaignIfEnded(s.stopping, member, s.peerPort.Refuses) })
	}
}

// clusterIdentity returns an identity in the form that package cluster uses.
func clusterIdentity(id datadir.Identity) cluster.Identity {
	return cluster.Identity{
		Member: id.Member(), Cluster: id.Cluster(), Forming: id.Forming, Removed: id.Removed, Rejoin: id.Rejoin,
		Restored: datadir.ParseID(id.RestoredAs), AdvertisedURLs: id.Advertised, InitialToken: id.InitialToken,
	}
}

// saveClusterIdentity saves what package cluster has changed in the identity. Package cluster makes one call at a
// time.
func (s *Server) saveClusterIdentity(changed cluster.Identity) error {
	id := s.dir.Identity()
	id.MemberID, id.Forming, id.Removed, id.Rejoin = datadir.FormatID(changed.Member), changed.Forming, changed.Removed, changed.Rejoin
	id.Advertised, id.InitialToken = changed.AdvertisedURLs, changed.InitialToken
	if changed.Cluster != 0 {
		id.ClusterID = datadir.FormatID(changed.Cluster)
	}
	return s.dir.Save(id)
}

// chooseLocalAddr returns the address from which this member connects to others; the zero value leaves that to the
// route.
func (s *Server) chooseLocalAddr() netip.Addr {
	if !s.cfg.CallFromAdvertised {
		return netip.Addr{}
	}
	addr, ok := s.cfg.outgoingAddr()
	if !ok {
		s.log.Warn("members are called from whatever address the route has: --initial-advertise-peer-urls names no address, but hosts or loopback alone", "urls", s.cfg.AdvertisePeerURLs)
	}
	return addr
}

// leaderMethods returns the methods that other members call on the leader.
func (s *Server) leaderMethods() []grpc.MethodDesc {
	return []grpc.MethodDesc{
		leaderMethod(s, "MemberAdd", (*api.Server).LeadMemberAdd), leaderMethod(s, "MemberRemove", (*api.Server).LeadMemberRemove),
		leaderMethod(s, "MemberUpdate", (*api.Server).LeadMemberUpdate), leaderMethod(s, "MemberPromote", (*api.Server).LeadMemberPromote),
		leaderMethod(s, "LeaseKeepAlive", (*api.Server).LeadKeepAlive), leaderMethod(s, "LeaseTimeToLive", (*api.Server).LeadTimeToLive),
	}
}

// leaderMethod describes a method that returns an error if this member does not lead. It can be called before the
// services are built, when the member does not lead either.
func leaderMethod[Req any, PReq interface {
	*Req
	proto.Message
}, Resp proto.Message](s *Server, name string, fn func(*api.Server, context.Context, PReq) (Resp, error)) grpc.MethodDesc {
	return cluster.Method(name, func(ctx context.Context, r PReq) (Resp, error) {
		if !s.isBuilt() || !s.node.Leading() {
			var none Resp
			return none, raftfsm.ErrNotLeader
		}
		return fn(s.api, ctx, r)
	})
}

// builtMethod describes a method that returns an error until the services are built.
func builtMethod[Req any, PReq interface {
	*Req
	proto.Message
}, Resp proto.Message](s *Server, name string, fn func(context.Context, PReq) (Resp, error)) grpc.MethodDesc {
	return cluster.Method(name, func(ctx context.Context, r PReq) (Resp, error) {
		if !s.isBuilt() {
			var none Resp
			return none, raftfsm.ErrStopped
		}
		return fn(ctx, r)
	})
}
