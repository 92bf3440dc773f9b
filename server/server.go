package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"limpet/api"
	"limpet/api/console"
	"limpet/api/gateway"
	"limpet/api/ops"
	"limpet/certs"
	"limpet/cluster"
	"limpet/discovery"
	"limpet/internal/fileutil"
	"limpet/lease"
	"limpet/login"
	"limpet/peer"
	"limpet/raftfsm"
	"limpet/server/clientport"
	"limpet/server/datadir"
	"limpet/server/internal/diskspace"
	"limpet/server/internal/liveness"
	"limpet/server/memtune"
	"limpet/sqlstore"
	"limpet/watch"
	"limpet/wear"
)

// Server is a running member.
type Server struct {
	cfg     *startConfig
	log     *slog.Logger
	notices peer.Notices // for limpet status

	// The parts of a member, in the order in which Start opens them.
	login     *login.Authenticator
	dir       *datadir.Dir
	disks     *diskspace.Monitor
	tokens    *datadir.TokenStore // nil: the member has no token
	gossip    *discovery.Gossip   // nil: the member does not gossip
	beacon    *discovery.Beacon   // nil: there is none
	local     *cluster.Local
	peerPort  *peer.Port
	store     *sqlstore.Store
	hub       *watch.Hub
	lessor    *lease.Lessor
	transport *raft.NetworkTransport
	node      *raftfsm.Node
	api       *api.Server
	streams   *api.Streams
	gateway   *gateway.Gateway // nil: JSON over HTTP is off
	console   *console.Console // nil: it is off
	backup    continuousBackup

	metrics    *ops.Metrics
	wear       *wear.Meter
	health     *ops.Health
	progress   *liveness.Checker
	comparison *comparison

	peerListeners []net.Listener
	peerCerts     *certs.Guard     // given by an operator; nil: none
	clientCerts   *certs.Guard     // nil: no client port has TLS
	clientPort    *clientport.Port // for gRPC, and for HTTP unless httpPort is another one
	httpPort      *clientport.Port
	metricsPort   *clientport.Port // nil: there is none
	handlers      []*startupHandler
	httpServers   []*http.Server
	grpc          grpcServer
	inPlace       *api.InPlace // nil with grpc-go's server
	grpcOnce      sync.Once
	// rejectedClients has the clients whose TLS handshake failed, so that the log has each only once.
	rejectedClients peer.Notices

	cancel context.CancelFunc // ends the background work
	wg     sync.WaitGroup
	failed chan error // why the member cannot go on

	built         chan struct{} // closed when the database, the raft log and the services are open
	servingLocal  chan struct{} // closed when the member serves clients, at least without a leader
	serving       chan struct{} // closed when the member serves all requests
	stopMu        sync.RWMutex  // held for writing while stopping is closed
	stopping      chan struct{} // closed when Stop begins
	gossipChanged chan struct{} // holds one

	leavesCluster atomic.Bool // the member stops to join another cluster, since its own has no data
	stopOnce      sync.Once
	stopErr       error
}

// Start starts a member, and returns when it serves clients. Config.Validate must have accepted cfg. On error,
// everything is closed again.
func Start(ctx context.Context, cfg Config, log *slog.Logger) (*Server, error) {
	s := &Server{
		cfg: &startConfig{Config: cfg}, log: log, metrics: ops.NewMetrics(), failed: make(chan error, 4), built: make(chan struct{}),
		servingLocal: make(chan struct{}), serving: make(chan struct{}), stopping: make(chan struct{}), gossipChanged: make(chan struct{}, 1),
	}
	s.comparison = newComparison(s)
	s.wear = wear.NewMeter()
	s.backup.membersChanged = make(chan struct{}, 1)
	for _, stage := range []struct {
		name string // for people who wait
		run  func(context.Context) error
	}{
		{"restoring from the backup", s.restoreIfEmpty},
		{"making a cluster of this member alone", s.forceNewCluster},
		{"opening ports", s.listen}, // before the data directory, which stays untouched if a port is in use
		{"noting the revision of a restore", s.noteRestore},
		{"opening the data directory", s.openDir},
		{"asking the DNS for the members", s.findInitialMembers},
		{"opening the ports for other members", s.openPeers}, // the member can now ask others, and answer them
		{"opening the ports for clients", s.openHTTP},        // HTTP can now tell what the member waits for
		{"opening the database and the log", s.enterCluster},
		{"waiting: for a leader, and to have caught up with it", s.awaitReady},
		{"beginning to serve", s.serve},
	} {
		s.setStage(stage.name)
		if err := stage.run(ctx); err != nil {
			return nil, errors.Join(err, s.Stop())
		}
	}
	s.cfg.Doing.set(func() string { return "" })
	return s, nil
}

// listen opens the ports, unless the data directory or the tokens already prevent a start.
func (s *Server) listen(context.Context) error {
	if err := datadir.Inspect(s.cfg.DataDir); err != nil {
		return err
	}
	s.cfg = s.cfg.inspect() // forceNewCluster may have changed the directory
	if err := s.cfg.readTokens(s.log); err != nil {
		return err
	}
	if err := s.cfg.checkWitness(); err != nil {
		return err
	}
	var err error
	s.login, err = login.Open(s.cfg.Login, func(ctx context.Context, index uint64) error { return s.store.WaitApplied(ctx, index) })
	if err != nil {
		return err
	}
	if s.clientCerts, err = s.cfg.openClientCerts(s.log); err != nil {
		return err
	}
	if s.peerCerts, err = s.cfg.openPeerCerts(s.log); err != nil {
		return err
	}
	if s.clientPort, err = s.openPort("listen-client-urls", s.cfg.ListenClientURLs); err != nil {
		return err
	}
	s.httpPort = s.clientPort
	if len(s.cfg.ListenClientHTTPURLs) > 0 {
		if s.httpPort, err = s.openPort("listen-client-http-urls", s.cfg.ListenClientHTTPURLs); err != nil {
			return err
		}
	}
	if len(s.cfg.ListenMetricsURLs) > 0 {
		if s.metricsPort, err = s.openPort("listen-metrics-urls", s.cfg.ListenMetricsURLs); err != nil {
			return err
		}
	}
	urls, _ := s.cfg.peerURLs()
	listeners, err := s.cfg.listenAll("listen-peer-urls", urls)
	for _, l := range listeners {
		s.peerListeners = append(s.peerListeners, l)
	}
	s.logTLSWarnings()
	s.logLimitWarnings()
	return err
}

// openPort opens a port for clients. If it fails, the port is nil.
func (s *Server) openPort(flag string, urls []string) (*clientport.Port, error) {
	listeners, err := s.cfg.listenAll(flag, urls)
	if err != nil {
		return nil, err
	}
	var secure *tls.Config
	if s.clientCerts != nil {
		secure = s.clientCerts.Server()
	}
	return clientport.Open(listeners, clientport.Config{
		TLS: secure, Received: &s.metrics.Traffic.Received, Sent: &s.metrics.Traffic.Sent, OnRejected: s.onRejected, AckTimeout: s.cfg.KeepaliveTimeout,
	}), nil
}

// clientPorts returns all open ports for clients and for metrics.
func (s *Server) clientPorts() []*clientport.Port {
	var out []*clientport.Port
	for _, p := range []*clientport.Port{s.clientPort, s.httpPort, s.metricsPort} {
		if p != nil {
			out = append(out, p)
		}
	}
	return out
}

// onRejected counts and logs a client whose TLS handshake failed.
func (s *Server) onRejected(remote net.Addr, err error) {
	s.metrics.Traffic.Rejected.Add(1)
	host, _, _ := net.SplitHostPort(remote.String()) // a socket file has none
	if !s.rejectedClients.Add(host, "") {
		return
	}
	level := slog.LevelWarn
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		level = slog.LevelDebug // probably a check whether the port is open
	}
	s.log.Log(context.Background(), level, "rejected connection on client endpoint", "remote", remote.String(), "error", err)
}

func (s *Server) openDir(context.Context) (err error) {
	if s.dir, err = datadir.Open(s.cfg.DataDir); err != nil {
		return err
	}
	s.warnOfWritableDir()
	s.warnOfIgnoredURLs()
	s.warnOfPair()
	s.logInitialCluster()
	if s.dir.Identity().Recovering != "" {
		return fmt.Errorf("limpet recover did not finish on %s: run it again", s.cfg.DataDir)
	}
	if s.cfg.NoFsync {
		s.log.Warn("--unsafe-no-fsync: writes are acknowledged before they are on the disk; a power cut may take them")
	}
	instead, err := s.dir.PlaceRaftLog(s.cfg.WALDir)
	if err != nil {
		return err
	}
	if instead != "" {
		s.log.Warn("--wal-dir has no effect: the raft log stays where it was at the first start of this member", "folder", instead)
	}
	spaceOf := s.cfg.spaceOf
	if spaceOf == nil {
		spaceOf = fileutil.SpaceOf
	}
	s.disks = diskspace.New(s.dir.Disks(), spaceOf, s.log)
	s.disks.AdjustReserves(false) // the rest of the start writes to the disks
	return s.storeTokens()
}

// enterCluster waits until the member belongs to a cluster. Then it opens the database, the raft log and the
// services.
func (s *Server) enterCluster(ctx context.Context) error {
	start, err := runUntilFailure(ctx, s, s.local.Enter)
	if err != nil {
		return err
	}
	if err := s.openState(start); err != nil {
		return err
	}
	s.local.SetNode(s.node)
	if err := s.buildServices(); err != nil {
		return err
	}
	if err := s.runBackground(); err != nil {
		return err
	}
	close(s.built)
	for _, h := range s.handlers {
		h.finish()
	}
	return nil
}

// isBuilt reports whether the database, the raft log and the services are open.
func (s *Server) isBuilt() bool {
	select {
	case <-s.built:
		return true
	default:
		return false
	}
}

// serve starts to serve all requests.
func (s *Server) serve(context.Context) error {
	s.serveGRPC()
	if err := memtune.ReleaseMemory(); err != nil {
		s.log.Debug("memory of the start was not given back", "error", err)
	}
	close(s.serving)
	s.log.Info("ready to serve client requests", "member", s.dir.Identity().MemberID, "cluster", datadir.FormatID(s.clusterID()),
		"name", s.local.Hello().Name, "client-urls", s.cfg.ListenClientURLs, "revision", s.store.Rev())
	return nil
}

// runUntilFailure runs a stage of the start. The stage ends if fail is called meanwhile.
func runUntilFailure[T any](ctx context.Context, s *Server, stage func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan struct{})
	defer close(done)
	// Owner: this call; ends with it.
	s.wg.Go(func() {
		select {
		case err := <-s.failed:
			cancel(err)
		case <-done:
		}
	})
	v, err := stage(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	return v, err
}

// fail makes the member stop because of err. Only the first call counts.
func (s *Server) fail(err error) {
	if errors.Is(err, cluster.ErrJoinOther) {
		s.leavesCluster.Store(true)
	}
	select {
	case s.failed <- err:
	default:
	}
}

// Failed returns a channel with the error that makes the member unable to go on. The caller should then call
// Stop.
func (s *Server) Failed() <-chan error { return s.failed }

// Alive returns nil while the member makes progress, else an error that says what does not. It must be called
// repeatedly by one goroutine.
func (s *Server) Alive(ctx context.Context) error { return s.progress.Check(ctx) }

// Reload reads the files of TLS again. If one cannot be read, the member keeps using the earlier content, and
// Reload returns an error.
func (s *Server) Reload() error {
	var errs []error
	for _, g := range []*certs.Guard{s.clientCerts, s.peerCerts} {
		if g != nil {
			errs = append(errs, g.Reread())
		}
	}
	return errors.Join(errs...)
}
