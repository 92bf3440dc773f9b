package server

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/api"
	"limpet/api/gateway"
	"limpet/api/ops"
	v2 "limpet/api/v2"
	"limpet/auth"
	"limpet/cluster"
	"limpet/lease"
	"limpet/raftfsm"
	"limpet/server/internal/autocompact"
	"limpet/server/internal/liveness"
	"limpet/server/memtune"
	"limpet/sqlstore"
	"limpet/txn"
	"limpet/watch"
	"limpet/wear"
)

// raftTimeout limits one message of raft. A follower answers when it has the entries on disk.
const raftTimeout = 10 * time.Second

// answerShare is which part of the memory answers to clients may take: one in answerShare. With 128 MB, a member
// needs half for itself, and the garbage collector its share of all.
const answerShare = 4

// openState opens the database, and then the raft log, which brings the database up to date.
func (s *Server) openState(start *cluster.Start) (err error) {
	began := time.Now()
	self := s.dir.Identity().Member()
	if err := raftfsm.AdoptFile(s.dir.RaftLog(), s.dir.Database(), self); err != nil {
		return err
	}
	observe := s.metrics.StoreObserver()
	observe.Failed = s.disks.NoteChange
	observe.WALWritten, observe.Checkpointed = s.wearOf(wear.Database), s.wearOf(wear.Checkpoints)
	s.store, err = sqlstore.Open(sqlstore.Config{
		Path: s.dir.Database(), Owner: self, JournalBytes: s.cfg.Backup.journalBytes(),
		Logger: s.log, Observe: observe, BeforeWrite: s.cfg.beforeWrite(),
	})
	if err != nil {
		return err
	}
	s.disks.NoteChange() // there may be no reserve yet
	st := s.store.Stats()
	s.log.Debug("opened the database", "revision", s.store.Rev(), "keys", st.Keys, "bytes", st.FileBytes, "took", time.Since(began))
	s.hub = watch.NewHub(s.store)
	s.lessor = lease.New(lease.Config{
		Revoke: func(ctx context.Context, id int64) error { return s.api.RevokeExpired(ctx, id) },
		Extend: s.cfg.Election, Logger: s.log,
	})
	s.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: raftStreams{s.peerPort.StreamLayer()}, MaxPool: raftPool, MaxRPCsInFlight: 1,
		Timeout: raftTimeout, Logger: raftfsm.NewRaftLogger(s.log),
	})
	s.node, err = raftfsm.Open(raftfsm.Config{
		Dir: s.dir.RaftLog(), MemberID: self, Bootstrap: start.Bootstrap, WasMember: start.WasMember,
		Store: s.store, Transport: countingTransport{s.transport, s.metrics.Images}, Peers: s.local, Witnesses: s.local.Witnesses(),
		ElectionTimeout: s.cfg.Election, HeartbeatTimeout: s.cfg.Election, ProposeTimeout: api.RequestTimeout(s.cfg.Election),
		MaxRequestBytes: s.cfg.MaxRequestBytes, SnapshotEntries: s.cfg.SnapshotCount, MaxLogBytes: s.cfg.MaxLogBytes, NoSync: s.cfg.NoFsync,
		Logger: s.log, BeforeWrite: s.cfg.beforeWrite(),
		OnCommit: s.onCommit, OnJump: s.onDatabaseReplaced, OnEffects: s.onEffects, OnLeader: s.onLeading,
		OnNewLeader: func(uint64) { s.metrics.LeaderChanged() }, OnBroken: s.fail,
		Observe: s.raftObserver(),
	})
	return err
}

// onCommit is called with applied changes.
func (s *Server) onCommit(commits []*sqlstore.Commit) {
	s.hub.Notify(commits)
	s.disks.NoteChange()
}

// onDatabaseReplaced is called when the leader's database has replaced that of this member.
func (s *Server) onDatabaseReplaced() {
	s.hub.DatabaseReplaced()
	s.countAdoption()
	if s.isBuilt() {
		s.metrics.Images.Received(s.node.Leader())
	}
}

// onEffects is called with changes that are not in the keys of v3.
func (s *Server) onEffects(e txn.Effects) {
	s.disks.NoteChange() // above all, for keys of v2
	for _, l := range e.Leases {
		if l.Revoked {
			s.lessor.Revoked(l.ID)
		} else {
			s.lessor.Granted(l.ID, l.TTL)
		}
	}
	s.login.SimpleTokens.Apply(s.withoutOldTokens(e.Tokens))
	s.metrics.Applied(e)
	if e.Members {
		s.local.Wake()
		s.backup.wake()
	}
}

// withoutOldTokens removes login tokens that were issued before this start. They are in the log, but not how much
// of their lifetime is left.
func (s *Server) withoutOldTokens(changes []auth.TokenChange) []auth.TokenChange {
	if len(changes) == 0 || s.hasCaughtUp() {
		return changes
	}
	return slices.DeleteFunc(changes, func(c auth.TokenChange) bool { return c.Token != "" })
}

// hasCaughtUp reports whether this member has applied everything that was committed before it started.
func (s *Server) hasCaughtUp() bool {
	if !s.isBuilt() {
		return false
	}
	select {
	case <-s.node.Ready():
		return true
	default:
		return false
	}
}

// onLeading is called when this member starts or stops to lead.
func (s *Server) onLeading(leading bool) {
	if leading {
		s.lessor.Lead()
	} else {
		s.lessor.Follow()
	}
}

// buildServices builds the services for clients, and what observes them.
func (s *Server) buildServices() error {
	self := s.dir.Identity().Member()
	s.api = api.New(api.Config{
		ClusterID: s.clusterID, MemberID: self,
		Store: s.store, Node: s.node, Hub: s.hub, Lease: s.lessor, Login: s.login, Lead: s.local.CallLeader,
		Connected: func(member uint64) time.Time { return s.peerPort.MemberStats(member).Since },
		EtcdImage: s.newEtcdImage(), BackupPublicKey: s.backupPublicKey,
		CertUsers: s.cfg.ClientTLS.ClientAuth, RelaxedReconfig: !s.cfg.StrictReconfig, MaxLearners: s.cfg.MaxLearners,
		MaxTxnOps: s.cfg.MaxTxnOps, MaxRequestBytes: s.cfg.MaxRequestBytes, QuotaBytes: s.cfg.QuotaBytes,
		AnswerBytes:     cmp.Or(s.cfg.AnswerBytes, memtune.Limit()/answerShare),
		ElectionTimeout: s.cfg.Election, ProgressEvery: s.cfg.ProgressEvery,
		SlowRead: s.cfg.SlowRead, SlowRequest: s.cfg.SlowRequest, Logger: s.log, Metrics: s.metrics.API,
	})
	s.streams = api.NewStreams(s.api)
	s.metrics.Watch(ops.Sources{
		Store: s.store, Node: s.node, Hub: s.hub,
		MemberID: self, QuotaBytes: s.cfg.QuotaBytes, Version: s.cfg.Version, Peer: s.peerPort.MemberStats, Port: s.peerPort.Stats,
	})
	s.metrics.WatchWitness(s.witnessMetrics)
	s.metrics.WatchWear(s.wear)
	s.health = &ops.Health{
		Alarms: s.alarms, HasLeader: func() bool { return s.node.Leader() != 0 },
		Learner: func() bool { self := s.node.Membership().Self; return self != nil && self.Learner }, Disk: s.diskErr, Read: s.healthRead,
		Logger: s.log, Metrics: s.metrics,
	}
	s.progress = &liveness.Checker{CheckRaft: s.node.CheckRaftLoop, Progress: s.node.LocalProgress, DiskErr: s.diskErr}
	s.console = s.newConsole()
	s.buildGRPC()
	if !s.cfg.Gateway {
		return nil
	}
	var err error
	s.gateway, err = gateway.Open(gateway.Config{
		Dial: s.clientPort.GRPC.Dial, MaxBytes: s.cfg.MaxRequestBytes + api.MessageOverhead,
		CertUser: s.api.CertUserHTTP, Metadata: s.api.GatewayMetadata, MayConnect: s.cfg.httpAccess().MayConnect,
	})
	return err
}

// v2Handler returns the handler of etcd's v2 API.
func (s *Server) v2Handler() *v2.Handler {
	return v2.New(v2.Config{
		ClusterID: s.clusterID, Node: s.node, Caller: s.api.BasicCaller, Timeout: s.api.RequestTimeout(), Serving: s.servingLocal,
		API: s.api, Hash: s.login.Passwords.Hash, Started: time.Now(), Logger: s.log,
	})
}

// diskErr returns why the database or the raft log cannot be written; nil if both can.
func (s *Server) diskErr() error { return errors.Join(s.store.Err(), s.node.DiskErr()) }

// clusterID returns the ID of the cluster in the committed state. If several members found a cluster, it can be
// another one than this member had at the start.
func (s *Server) clusterID() uint64 {
	if id := s.node.Membership().Cluster; id != 0 {
		return id
	}
	return s.dir.Identity().Cluster()
}

func (s *Server) alarms() []*pb.AlarmMember {
	var out []*pb.AlarmMember
	for _, a := range s.node.Alarms() {
		out = append(out, &pb.AlarmMember{MemberID: a.Member, Alarm: a.Type})
	}
	return out
}

// healthRead reads a key for the health endpoints.
func (s *Server) healthRead(ctx context.Context, serializable bool) error {
	if !serializable {
		if err := s.api.LinearizableRead(ctx); err != nil {
			return err
		}
	}
	_, err := s.store.View().Range("", "", sqlstore.RangeOptions{Limit: 1, KeysOnly: true, NoCount: true})
	return err
}

// runBackground starts what runs until Stop.
func (s *Server) runBackground() error {
	s.removeSnapshotLeftovers()
	snapshots, closeBucket, err := s.newSnapshotKeeper()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	// Config.check returns the error.
	retention, _ := autocompact.ParseRetention(s.cfg.AutoCompactionMode, s.cfg.AutoCompactionRetention)
	compactor := &autocompact.Compactor{
		Retention: retention, Revision: s.store.Rev, IsLeading: s.node.Leading, Logger: s.log,
		Compact: func(ctx context.Context, rev int64) error {
			_, err := s.node.Propose(ctx, &pb.CompactionRequest{Revision: rev})
			if errors.Is(err, txn.ErrCompacted) {
				return nil
			}
			return err
		},
	}
	// Owner: Server, for all of them; each ends when Stop cancels ctx.
	s.wg.Go(func() { s.lessor.Run(ctx) })
	s.wg.Go(func() { s.streams.Run(ctx) })
	s.wg.Go(func() { compactor.Run(ctx) })
	s.wg.Go(func() { memtune.Run(ctx) })
	raise := func(ctx context.Context) error {
		return s.raiseAlarm(ctx, s.dir.Identity().Member(), pb.AlarmType_NOSPACE)
	}
	s.wg.Go(func() { s.disks.Run(ctx, s.hasSpaceAlarm, raise) })
	s.wg.Go(func() { s.local.Run(ctx) })
	s.wg.Go(func() { s.local.Probe(ctx) })
	s.wg.Go(func() { s.local.CallWitness(ctx) })
	s.wg.Go(func() { s.comparison.runRebuilds(ctx) })
	if s.console != nil {
		s.wg.Go(func() { s.console.Run(ctx) })
	}
	if s.inPlace != nil {
		s.wg.Go(func() { s.inPlace.Run(ctx) })
	}
	if s.cfg.CompareEvery > 0 {
		s.wg.Go(func() { s.comparison.run(ctx) })
	}
	if s.gossip != nil {
		s.wg.Go(func() { s.closeMovedConnections(ctx) })
	}
	if snapshots != nil {
		s.wg.Go(func() {
			defer closeBucket()
			snapshots.Run(ctx)
		})
	}
	return s.startBackup(ctx)
}

// hasSpaceAlarm reports whether this member has raised the alarm NOSPACE.
func (s *Server) hasSpaceAlarm() bool {
	return slices.Contains(s.node.Alarms(), txn.Alarm{Member: s.dir.Identity().Member(), Type: pb.AlarmType_NOSPACE})
}

// raiseAlarm raises an alarm in the name of a member.
func (s *Server) raiseAlarm(ctx context.Context, member uint64, alarm pb.AlarmType) error {
	_, err := s.node.Propose(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: alarm})
	return err
}
