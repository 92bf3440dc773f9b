package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"limpet/cluster/peer"
	"limpet/cluster/report"
	"limpet/raftfsm"
	"limpet/raftfsm/txn"
	"limpet/sqlstore"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// electionTimeout is the default of a member.
const electionTimeout = time.Second

// simT is a test in simulated time.
type simT struct {
	*testing.T
	network *sim.Network
	hosts   int // how many addresses were given out
}

// simulate runs a test in simulated time, beside others.
func simulate(t *testing.T, test func(*simT)) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) { test(&simT{T: t, network: network}) })
}

// simulated is simulate for t.Run.
func simulated(test func(*simT)) func(*testing.T) {
	return func(t *testing.T) { simulate(t, test) }
}

// errCrash is the error of a member that a test lets crash.
var errCrash = errors.New("crash")

// board is a machine with a data directory. Its member runs between start and stop.
type board struct {
	t         *simT
	host      *sim.Host
	name      string
	dir       string
	addr      string        // address of the peer port
	configure func(*config) // changes the member's Config; may be replaced between starts

	mu     sync.Mutex           // guards the fields below
	onSave func(Identity) error // called before each write of the identity; may be nil
	disk   Identity
	node   *raftfsm.Node // nil until the member takes part in raft
	err    error         // why the member stopped, or could not join or form a cluster

	*process
}

// config has the settings of a board.
type config struct {
	Config
	MemberConfig
	data fakeData
}

// fakeData implements Data for a member whose disk works, and that has no backup.
type fakeData struct {
	isUnwritten    bool
	onOtherCluster func(*Description) // may be nil
}

func (fakeData) DiskErr() error                     { return nil }
func (fakeData) BackupReport() *report.BackupReport { return nil }
func (fakeData) AddFacts(*report.Report)            {}
func (d fakeData) HasLease(int64) bool              { return false }
func (d fakeData) IsUnwritten() bool                { return d.isUnwritten }

func (d fakeData) OnOtherCluster(other *Description) {
	if d.onOtherCluster != nil {
		d.onOtherCluster(other)
	}
}

// process is the running member of a board.
type process struct {
	cfg    config
	local  *Local
	member *Member // set before board.node
	port   *peer.Port
	raft   *raft.NetworkTransport
	store  *sqlstore.Store
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

const rosterName = "peers.json"

// newBoard returns an empty board with a peer address that no other one has.
func newBoard(t *simT, name string, id uint64, configure func(*config)) *board {
	t.Helper()
	b := &board{t: t, name: name, dir: sim.TempDir(t), configure: configure, disk: Identity{Member: id}}
	b.readdress()
	t.Cleanup(b.stop)
	return b
}

// readdress gives the board another address. Its member must not run.
func (b *board) readdress() {
	b.t.hosts++
	b.host = b.t.network.Host(fmt.Sprint("10.0.0.", b.t.hosts))
	b.addr = b.host.IP() + ":2380"
}

func (b *board) url() string { return "http://" + b.addr }

// start starts the member and returns at once.
func (b *board) start() {
	b.t.Helper()
	ctx := b.open()
	// Owner: the board; ends when stop cancels ctx.
	b.wg.Go(func() {
		start, err := b.local.Enter(ctx)
		if err == nil {
			err = b.openNode(ctx, start)
		}
		b.fail(err)
	})
}

// open opens the member's port and returns the context of its process, without starting the rest.
func (b *board) open() context.Context {
	b.t.Helper()
	l, err := b.host.Listen("tcp", b.addr)
	if err != nil {
		b.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.mu.Lock()
	b.process, b.node, b.err = &process{cancel: cancel}, nil, nil
	id := b.disk
	b.mu.Unlock()
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("board", b.name)
	}
	cfg := Config{
		Identity: id, SaveIdentity: b.saveIdentity, Name: b.name, Version: "0.1",
		Endpoints: Endpoints{PeerURLs: []string{b.url()}, ClientURLs: []string{"http://" + b.name}, Scheme: "http"},
		Roster:    OpenRoster(filepath.Join(b.dir, rosterName)), OnBroken: b.fail, Logger: log,
	}
	b.cfg = config{Config: cfg}
	if b.configure != nil {
		b.configure(&b.cfg)
	}
	b.local = New(b.cfg.Config)
	b.port = peer.Open(peer.Config{
		Listeners: []net.Listener{l}, Logger: cfg.Logger, Machine: b.host,
		Self: b.local.Hello, Admit: b.local.Admit, CheckAnswer: b.local.CheckRestore, Addresses: b.local.Addresses, OnRefusal: b.local.HandleRefusal,
		Services: b.local.Services(nil), OnReached: cfg.Roster.NoteReached,
	})
	b.local.SetPort(b.port)
	return ctx
}

// stream adapts the port's raft side to raft's types.
type stream struct{ *peer.StreamLayer }

// Dial implements raft.StreamLayer.
func (s stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.StreamLayer.Dial(string(address), timeout)
}

// openNode opens the member's data, starts raft and runs the member until ctx ends.
func (b *board) openNode(ctx context.Context, start *Start) error {
	id := b.local.Identity().Member
	logs, db := filepath.Join(b.dir, "raft"), filepath.Join(b.dir, "limpet.db")
	if err := os.MkdirAll(logs, 0o700); err != nil {
		return err
	}
	if err := raftfsm.AdoptFile(logs, db, id); err != nil {
		return err
	}
	var err error
	if b.store, err = sqlstore.Open(sqlstore.Config{Path: db, Owner: id, FlushAge: time.Hour}); err != nil {
		return err
	}
	b.raft = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream{b.port.StreamLayer()}, MaxPool: 3, MaxRPCsInFlight: 1, Timeout: testtime.Limit(), Logger: raftfsm.NewRaftLogger(slog.New(slog.DiscardHandler)),
	})
	n, err := raftfsm.Open(raftfsm.Config{
		Dir: logs, MemberID: id, Bootstrap: start.Bootstrap, Store: b.store, Transport: b.raft, Peers: start.Peers,
		ElectionTimeout: electionTimeout, HeartbeatTimeout: electionTimeout, OnBroken: b.fail,
		OnEffects: func(e txn.Effects) {
			if e.Members {
				b.local.Wake()
			}
		},
	})
	if err != nil {
		return err
	}
	b.cfg.Node, b.cfg.Data = n, b.cfg.data
	b.member = NewMember(start, b.cfg.MemberConfig)
	b.mu.Lock()
	b.node = n
	b.mu.Unlock()
	b.member.reconciler.run(ctx)
	return nil
}

// stop stops the member if it runs. Its data stays.
func (b *board) stop() {
	if b.process == nil {
		return
	}
	b.cancel()
	if n := b.running(); n != nil {
		_ = n.Close()
	}
	_ = b.port.Close()
	b.wg.Wait()
	if n := b.running(); n != nil { // it has started raft in the meantime
		_ = n.Close()
	}
	if b.raft != nil {
		_ = b.raft.Close()
	}
	if b.store != nil {
		_ = b.store.Close()
	}
	b.process = nil
}

func (b *board) restart() {
	b.t.Helper()
	b.stop()
	b.start()
}

// wipe gives the board an empty disk, and with it the ID of a new member.
func (b *board) wipe(id uint64) {
	b.t.Helper()
	b.stop()
	b.dir = sim.TempDir(b.t)
	b.setIdentity(Identity{Member: id})
}

func (b *board) saveIdentity(id Identity) error {
	b.mu.Lock()
	onSave := b.onSave
	b.mu.Unlock()
	if onSave != nil {
		if err := onSave(id); err != nil {
			return err
		}
	}
	b.setIdentity(id)
	return nil
}

// setOnSave sets a function that is called before each write of the identity; nil for none.
func (b *board) setOnSave(onSave func(Identity) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.onSave = onSave
}

func (b *board) setIdentity(id Identity) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.disk = id
}

func (b *board) identity() Identity {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.disk
}

// fail stores the first error.
func (b *board) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.err = err
	}
}

func (b *board) failure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.err
}

// running returns the member's raft node; nil until it takes part in raft.
func (b *board) running() *raftfsm.Node {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node
}

// awaitMember waits until the members take part in raft, and their records in the cluster and their
// identities are up to date.
func awaitMember(t *simT, boards ...*board) {
	t.Helper()
	for _, b := range boards {
		testtime.Until(t, b.name+" to be a member", func() bool {
			if err := b.failure(); err != nil {
				t.Fatalf("%s: %v", b.name, err)
			}
			n := b.running()
			return n != nil && n.Membership().Self != nil && n.Membership().Self.Started() && !b.identity().Forming
		})
		ctx, cancel := context.WithTimeout(t.Context(), testtime.Limit())
		err := b.member.WaitReported(ctx)
		cancel()
		if err != nil {
			t.Fatalf("the cluster's record of %s is not up to date: %v", b.name, err)
		}
		testtime.Until(t, b.name+" to save its advertised URLs", func() bool { return b.identity().AdvertisedURLs == b.local.self.advertisedURLs() })
	}
	synctest.Wait() // the other members apply these records, too
}

func (b *board) awaitWaiting(what string) {
	b.t.Helper()
	testtime.Until(b.t, b.name+" to wait "+what, func() bool { return contains(b.local.WaitingFor(), what) })
}

func leader(t *simT, boards ...*board) *board {
	t.Helper()
	var found *board
	testtime.Until(t, "a leader", func() bool {
		i := slices.IndexFunc(boards, func(b *board) bool { n := b.running(); return b.process != nil && n != nil && n.Leading() })
		if i >= 0 {
			found = boards[i]
		}
		return i >= 0
	})
	return found
}

func follower(t *simT, boards ...*board) *board {
	t.Helper()
	l := leader(t, boards...)
	return boards[slices.IndexFunc(boards, func(b *board) bool { return b != l })]
}

// founders returns the founders that --initial-cluster would name for the boards.
func founders(boards ...*board) []Founder {
	var out []Founder
	for _, b := range boards {
		out = append(out, Founder{b.name, []string{b.url()}})
	}
	return out
}

// emptyBoards returns n empty boards that are to form a cluster together.
func emptyBoards(t *simT, n int) []*board {
	t.Helper()
	var out []*board
	for i := range n {
		out = append(out, newBoard(t, fmt.Sprint("m", i+1), uint64(0xa1+i), nil))
	}
	for _, b := range out {
		b.configure = func(c *config) { c.Static, c.AutoAdd = founders(out...), true }
	}
	return out
}

// runningCluster returns n boards whose members run as one cluster.
func runningCluster(t *simT, n int) []*board {
	t.Helper()
	bs := emptyBoards(t, n)
	for _, b := range bs {
		b.start()
	}
	awaitMember(t, bs...)
	return bs
}

// joiner returns an empty board that is to join the cluster of at.
func joiner(t *simT, name string, id uint64, at *board, auto bool) *board {
	t.Helper()
	return newBoard(t, name, id, func(c *config) {
		c.Existing, c.AutoAdd, c.Static = true, auto, []Founder{{"seed", []string{at.url()}}}
	})
}

// wantOneCluster checks that the members are in the same cluster, and are its voters.
func wantOneCluster(t *simT, bs ...*board) {
	t.Helper()
	awaitMember(t, bs...)
	cluster := bs[0].identity().Cluster
	var want []string
	for _, b := range bs {
		want = append(want, fmt.Sprintf("{%d true false}", b.identity().Member))
	}
	slices.Sort(want)
	for _, b := range bs {
		n := b.running()
		if got := b.identity().Cluster; got != cluster || n.Membership().Cluster != cluster {
			t.Errorf("%s has cluster %x in its identity and %x in its log, want %x", b.name, got, n.Membership().Cluster, cluster)
		}
		// Followers get the newest configuration a moment later.
		testtime.Until(t, fmt.Sprintf("%s to have the voters %v", b.name, want), func() bool {
			var got []string
			for _, s := range n.Servers() {
				got = append(got, fmt.Sprint(s))
			}
			slices.Sort(got)
			return slices.Equal(got, want)
		})
		if got := len(n.Membership().Members); got != len(bs) {
			t.Errorf("%s has %d members in its membership, want %d", b.name, got, len(bs))
		}
	}
}

// byAddress returns a description without an ID, so that any process at the address of the board is asked.
func (b *board) byAddress() *Description { return &Description{route: peer.Route{Address: b.addr}} }
