package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/api"
	"limpet/api/lease"
	"limpet/api/watch"
	"limpet/cluster"
	"limpet/cluster/peer"
	"limpet/internal/disks"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/raftfsm/auth"
	"limpet/raftfsm/keymemory"
	"limpet/raftfsm/txn"
	"limpet/server/backups"
	"limpet/server/repair"
	"limpet/server/settings"
	"limpet/sqlstore"
	"limpet/sqlstore/wear"
)

const (
	// raftTimeout limits one message of raft. A follower answers when it has the entries on disk.
	raftTimeout = 10 * time.Second
	// handOverTimeout limits the transfer of leadership when the member stops. The time of handOverSyncs is added.
	handOverTimeout = time.Second
	handOverSyncs   = 8
	// adoptionSyncs counts the syncs for a database from the leader. Each file and each renaming needs one.
	adoptionSyncs = 6
)

// appliedState is the database, and all that follows its changes. Raft calls its methods already while it opens and
// replays its log, so it has no raft node.
type appliedState struct {
	*environment
	store          *sqlstore.Store
	hub            *watch.Hub
	lessor         *lease.Lessor
	local          *cluster.Local
	membersChanged chan struct{} // holds one: the members or the settings of the cluster's backup may have changed
	rulesChanged   chan struct{} // holds one: authentication may have been turned on or off
	later          *laterParts
}

// openState opens the database.
func openState(p *peering) (_ *appliedState, err error) {
	a := &appliedState{
		environment: p.environment, local: p.local, later: p.later,
		membersChanged: p.backup.Changed, rulesChanged: make(chan struct{}, 1),
	}
	began, self := time.Now(), p.dir.Identity().Member()
	if err := raftfsm.AdoptFile(p.dir.RaftLog(), p.dir.Database(), self); err != nil {
		return nil, err
	}
	p.local.SetHasLostWrites(repair.WarnOfOtherHistory(p.dir, p.log))
	observe := a.metrics.StoreObserver()
	observe.Failed, observe.Damage = a.disks.NoteChange, p.repair.NoteDamage
	observe.WALWritten, observe.Checkpointed = a.wearOf(wear.Database), a.wearOf(wear.Checkpoints)
	observe.Rewritten = a.wearOf(wear.Snapshots)
	p.showDisksToMeter()
	a.store, err = sqlstore.Open(sqlstore.Config{
		MemoryBytes: a.cfg.Plan().Store,
		Path:        p.dir.Database(), Owner: self, JournalBytes: backups.JournalBytes(a.cfg.Backup),
		Logger: a.log.Logger, Observe: observe, BeforeWrite: a.cfg.BeforeWrite(), Sources: p.repair.GoodCopies,
		ShrinkAbove:  settings.NearlyFull(a.cfg.QuotaBytes),
		Heartbeats:   kubernetesHeartbeats(),
		OtherMembers: p.repair.OtherBoards, IsAlone: p.isSoleMember, LastReturn: p.lastReturn,
	})
	if err != nil {
		return nil, err
	}
	a.later.store.Store(a.store)
	a.life.callAt(stepEndWork, a.store.Interrupt)
	a.life.closeAt(stepCloseFiles, a.store.Close)
	a.disks.NoteChange() // there may be no reserve yet
	st := a.store.Stats()
	a.log.Debug("opened the database",
		"revision", a.store.Rev(), "keys", st.Keys, "bytes", st.FileBytes, "took", time.Since(began))
	a.hub = a.newHub()
	a.lessor = lease.New(lease.Config{Revoke: a.later.revokeExpired, Extend: a.cfg.Election, Logger: a.log.Logger})
	return a, nil
}

// newHub returns a hub within the plan of memory.
func (a *appliedState) newHub() *watch.Hub {
	const bytesOfReader = 16 << 20 // twice the largest piece of events, read and encoded
	plan, hub := a.cfg.Plan(), watch.NewHub(a.store)
	noted := plan.Connections / 32
	a.budget.NewClient().Add(noted)
	hub.SetLimits(noted, int(min(plan.Answers/bytesOfReader, 64)))
	return hub
}

// wearOf returns a function that counts the writes of a layer.
func (a *appliedState) wearOf(layer wear.LayerID) func(bytes, syncs int64) {
	return func(bytes, syncs int64) { a.wear.Add(layer, bytes, syncs) }
}

// raftObserver returns the observer for the metrics and for the wear.
func (a *appliedState) raftObserver() raftfsm.Observer {
	o := a.metrics.RaftObserver()
	o.LogWritten, o.ZerosUsed = a.wearOf(wear.Log), a.wearOf(wear.Zeros)
	o.Batch = func(commits []*sqlstore.Commit, entryBytes int) {
		if a.later.services.Load() != nil { // until then, the member replays what an earlier process has written
			a.wear.AddBatch(commits, entryBytes)
		}
	}
	return o
}

// onDatabaseReplaced is called when the leader's database has replaced that of this member.
func (a *appliedState) onDatabaseReplaced() {
	a.hub.DatabaseReplaced()
	a.wear.Add(wear.Snapshots, a.store.Stats().FileBytes, adoptionSyncs)
	if node := a.later.node.Load(); node != nil {
		a.metrics.Images.Received(node.Leader())
	}
}

// onEffects is called with changes that are not in the keys of v3.
func (a *appliedState) onEffects(e txn.Effects) {
	a.disks.NoteChange() // each batch comes here, also one without effects
	for _, l := range e.Leases {
		if l.Revoked {
			a.lessor.Revoked(l.ID)
		} else {
			a.lessor.Granted(l.ID, l.TTL)
		}
	}
	a.login.SimpleTokens.Apply(a.withoutOldTokens(e.Tokens))
	a.metrics.Applied(e)
	if e.Rules {
		wait.Signal(a.rulesChanged)
	}
	if e.Members {
		a.local.Wake()
		wait.Signal(a.membersChanged)
	}
}

// withoutOldTokens removes login tokens that were issued before this start. They are in the log, but not how much
// of their lifetime is left.
func (a *appliedState) withoutOldTokens(changes []auth.TokenChange) []auth.TokenChange {
	if len(changes) == 0 || a.later.isCaughtUp() {
		return changes
	}
	return slices.DeleteFunc(changes, func(c auth.TokenChange) bool { return c.Token != "" })
}

// onLeading is called when this member starts or stops to lead.
func (a *appliedState) onLeading(leading bool) {
	if leading {
		a.lessor.Lead()
	} else {
		a.lessor.Follow()
	}
}

// replica is this member's copy of the cluster's data: the database, and the raft log that changes it.
type replica struct {
	*appliedState
	self uint64 // ID of this member
	node *raftfsm.Node
	port *peer.Port

	keyMemory *keymemory.Guard
}

// openReplica opens the raft log, which brings the database up to date.
func openReplica(ctx context.Context, a *appliedState, p *peering, start *cluster.Start) (*replica, error) {
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: raftStreams{p.port.StreamLayer()}, MaxPool: raftPool, MaxRPCsInFlight: raftCallsInFlight,
		Timeout: raftTimeout, Logger: raftfsm.NewRaftLogger(a.log.Logger),
	})
	a.life.closeAt(stepDisconnect, transport.Close)
	c, self := a.cfg, p.dir.Identity().Member()
	node, err := raftfsm.Open(raftfsm.Config{
		Dir: p.dir.RaftLog(), MemberID: self, Bootstrap: start.Bootstrap, WasMember: start.WasMember, Store: a.store,
		Transport: countingTransport{transport, a.metrics.Images, &a.uploaded},
		Peers:     start.Peers, Witnesses: start.Witnesses,
		ElectionTimeout: c.Election, HeartbeatTimeout: c.Election, ProposeTimeout: api.RequestTimeout(c.Election),
		MaxRequestBytes: c.MaxRequestBytes, SnapshotEntries: c.SnapshotCount, MaxLogBytes: c.MaxLogBytes,
		NoSync: c.NoFsync, BeforeWrite: c.BeforeWrite(), Logger: a.log.Logger, Observe: a.raftObserver(),
		DeferRows: true, Push: p.port.Push, KeyBytes: c.Plan().Keys, CheckRoom: a.disks.CheckRoom,
		OnCommit: a.hub.Notify, OnJump: a.onDatabaseReplaced, OnEffects: a.onEffects, OnLeader: a.onLeading,
		OnNewLeader: func(uint64) { a.metrics.LeaderChanged() }, OnBroken: a.onBroken, Damage: a.damage,
		BeforeLoss: func(refusal error, isEnough func(term, index uint64) bool) error {
			return p.repair.AwaitBoardWithLog(ctx, refusal, isEnough)
		},
		V2EventBytes:   keymemory.V2EventBytes(c.Plan().Keys),
		MemoryBytes:    c.Plan().Store / 4,
		Fetch:          start.Peers.FetchEntries,
		SalvageCommand: c.SalvageCommand(),
		MayHaveVoted:   p.dir.Identity().HasLog && p.local.KnowsOtherBoards(),
	})
	if errors.Is(err, raftfsm.ErrVoteLost) {
		return nil, p.repair.JoinAsEmpty(ctx, err)
	}
	if err != nil {
		return nil, err
	}
	isPlain := func(url string) bool { return strings.HasPrefix(url, "http:") }
	if err := p.dir.SaveRunning(!slices.ContainsFunc(c.OpenClientURLs(), isPlain)); err != nil {
		a.log.Debug("the identity could not be written; the next start tries again", "error", err)
	}
	r := &replica{appliedState: a, self: self, node: node, port: p.port}
	r.keyMemory = keymemory.NewGuard(a.store, node, func() keymemory.Member {
		return a.local.SmallestMember(node.Membership())
	})
	a.life.callAt(stepHandOver, r.handOver)
	a.life.callAt(stepHandOver, node.StopHolding) // runs before handOver
	a.life.callAt(stepHandOver, r.lingerIfRemoved)
	a.life.closeAt(stepDisconnect, r.closeNode)
	return r, nil
}

// handOver transfers leadership to another member. That is faster than an election after this member has gone.
func (r *replica) handOver() {
	isOtherVoter := func(s raftfsm.Server) bool { return s.Voter && s.ID != r.self }
	if !r.node.Leading() || !slices.ContainsFunc(r.node.Servers(), isOtherVoter) {
		return
	}

	syncTime := min(r.node.Status().Sync, raftfsm.SlowSync)
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout+handOverSyncs*syncTime)
	defer cancel()
	if err := r.node.HandOver(ctx, 0); err != nil {
		r.log.Warn("leadership could not be handed over; the other members will elect a new leader", "error", err)
	}
}

// isReplacing reports whether this member is to replace a voter, and the cluster could not yet lose another member.
// That takes its vote, and the removal of the old member from raft.
func (r *replica) isReplacing() bool {
	ms := r.node.Membership()
	if ms.Self == nil || ms.Self.Replaces == 0 {
		return false
	}
	votes := func(id uint64) bool {
		return slices.ContainsFunc(r.node.Servers(), func(s raftfsm.Server) bool { return s.Voter && s.ID == id })
	}
	return votes(ms.Self.Replaces) || !ms.Self.Learner && !votes(r.self)
}

func (r *replica) isRemoved() bool { return r.dir.Identity().Removed }

// lingerIfRemoved lets a call that has removed this member get its answer. etcd waits a second for that.
func (r *replica) lingerIfRemoved() {
	if r.isRemoved() {
		time.Sleep(250 * time.Millisecond)
	}
}

// closeNode closes the raft log. Only then is it certain that a member which leaves its cluster has no data.
func (r *replica) closeNode() error {
	err := r.node.Close()
	if r.life.leavesCluster.Load() && !r.IsUnwritten() {
		return errors.Join(err, errDataWritten)
	}
	return err
}

// DiskErr returns why the database or the raft log cannot be written; nil if both can.
func (r *replica) DiskErr() error { return errors.Join(r.store.Err(), r.node.DiskErr()) }

// clusterID returns the ID of the cluster in the committed state. If several members found a cluster, it can be
// another one than this member had at the start.
func (r *replica) clusterID() uint64 {
	if id := r.node.Membership().Cluster; id != 0 {
		return id
	}
	return r.dir.Identity().Cluster()
}

func (r *replica) alarms() []*pb.AlarmMember {
	var out []*pb.AlarmMember
	for _, a := range r.node.ListedAlarms() {
		out = append(out, &pb.AlarmMember{MemberID: a.Member, Alarm: a.Type})
	}
	return out
}

// compact proposes a compaction. It is no error if a client has compacted further.
func (r *replica) compact(ctx context.Context, rev int64) error {
	_, err := r.node.Propose(ctx, &pb.CompactionRequest{Revision: rev})
	if errors.Is(err, txn.ErrCompacted) {
		return nil
	}
	return err
}

// onBroken stops a member whose raft node cannot go on. After damage it starts again, and HealAtStart meets the same.
func (e *environment) onBroken(err error) {
	if errors.Is(err, sqlstore.ErrUnreadable) {
		err = fmt.Errorf("%w: %w", repair.ErrStartAgain, err)
	}
	e.life.fail(err)
}

// showDisksToMeter lets each report of the wear look at the member's disks.
func (p *peering) showDisksToMeter() {
	logDir := p.dir.RaftLog()
	p.wear.CheckMount(func() bool { return disks.Of(logDir).LacksLazytime })
	if p.cfg.Machine == nil {
		p.wear.SetFileSystem(disks.Of(logDir).FileSystem)
		p.wear.CheckDevice(func() *disks.Device { return disks.MostWritten(p.dir.Disks()) })
	}
}
