package cluster

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	"limpet/cluster/report"
	"limpet/raftfsm"
	"limpet/raftfsm/keymemory"
)

// Data is the replicated data of a member. All methods may be called concurrently.
type Data interface {
	// DiskErr returns an error while the member cannot write its data.
	DiskErr() error
	// BackupReport returns nil if the member has no continuous backup.
	BackupReport() *report.BackupReport
	// AddFacts adds the revision, and what follows from the keys, to a report that has its members.
	AddFacts(*report.Report)
	// HasLease reports whether a lease exists, as far as this member has applied the log.
	HasLease(id int64) bool
	// IsUnwritten reports whether nothing was ever written to this member's cluster.
	IsUnwritten() bool
	// OnOtherCluster is called if this member is alone in its cluster though its configuration names others, and it
	// finds another cluster that it does not join: because it has data, or because it was not told to join.
	OnOtherCluster(other *Description)
}

// MemberConfig has what a member needs once raft runs.
type MemberConfig struct {
	Node     *raftfsm.Node
	Data     Data
	KeyGuard *keymemory.Guard // compares the keys with the memory of a new member; may be nil

	// AutoAdd: the leader adds any new member that asks. Without it, the leader adds only a member
	// with the peer URLs of one that an operator has added, or of one that does not answer any
	// more.
	AutoAdd bool

	WitnessAddress string // where to call the witness, host:port; empty: where it was last seen
	ExpectWitness  bool   // reports say so while there is none
}

// Member is a member whose raft runs. It keeps the member in its cluster. All methods may be called concurrently.
type Member struct {
	self       *raftMember
	peers      *memberClient
	site       *SiteCheck
	reconciler *reconciler
	status     *clusterStatus
	reporter   *report.Reporter
}

// running is the phase of a Member. Each part implements the methods for its own job.
type running struct {
	*raftMember
	*memberClient
	*peerServer
	*joinServer
	*tokenRotation
	*witnessServer
	*report.Reporter
}

// NewMember returns the member that start has led to. From now on, its Local answers other members and operators with
// cfg.Node. Call it once.
func NewMember(start *Start, cfg MemberConfig) *Member {
	l := start.local
	self := &raftMember{localMember: l.self, node: cfg.Node, atStart: cfg.Node.Status(), data: cfg.Data}
	witnesses := &witnessServer{
		witnessLinks: l.witnesses, self: self, address: cfg.WitnessAddress, isExpected: cfg.ExpectWitness,
		failures: make(map[string]string),
	}
	peers := &memberClient{peerClient: l.peers, self: self, witnesses: witnesses}
	rotation := &tokenRotation{self: self, peers: peers}
	joins := &joinServer{
		self: self, peers: peers, autoAdd: cfg.AutoAdd, keyGuard: cfg.KeyGuard, joinLock: make(chan struct{}, 1),
		promisedNames: make(map[uint64]string), rejections: make(map[uint64]string),
	}

	m := &Member{self: self, peers: peers, site: l.site, status: &clusterStatus{self: self, peers: peers}}
	m.reconciler = &reconciler{
		self: self, peers: peers, gossip: l.gossip, rotation: rotation,
		autopilot: &autopilot{self: self, peers: peers}, otherCluster: &otherClusterCheck{self: self, peers: l.peers},
	}
	m.reporter = &report.Reporter{
		Process: l.starting.status, Peers: m.status, Self: self.Identity().Member, Node: cfg.Node,
		Election: self.cfg.Election, AddDataFacts: cfg.Data.AddFacts,
	}

	self.setPhase(running{self, peers, &peerServer{cfg.Node}, joins, rotation, witnesses, m.reporter})
	return m
}

// Run keeps this member's record up to date and, while this member leads, the membership. It also watches the links to
// the other members and to the witness, and looks for other clusters. It returns when ctx ends. Call it once.
func (m *Member) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	contacts := &contactTracker{self: m.self, peers: m.peers}
	// Owner: this call; each ends with ctx.
	wg.Go(func() { m.peers.probe(ctx, firstProbePause, maxProbePause) })
	wg.Go(func() { m.site.watch(ctx, m.self.node) })
	wg.Go(func() { contacts.run(ctx) })
	wg.Go(func() { m.peers.witnesses.dial(ctx, m.peers.port) })
	m.reconciler.run(ctx)
}

// WaitReported returns once the cluster's record of this member is up to date, or ErrRemoved if the
// member was removed. The note beside the data directory is then up to date, too.
func (m *Member) WaitReported(ctx context.Context) error {
	if err := m.reconciler.waitReported(ctx); err != nil {
		return err
	}
	m.self.updateNote()
	return nil
}

// WitnessState returns what this member knows about the witness.
func (m *Member) WitnessState() WitnessState { return m.peers.witnesses.state() }

// CallLeader calls a method of the leader.
func (m *Member) CallLeader(ctx context.Context, method string, req, resp proto.Message) error {
	return m.peers.callLeader(ctx, method, req, resp)
}
