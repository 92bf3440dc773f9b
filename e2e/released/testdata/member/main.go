// Command member embeds a limpet member with the API that package server had in the release babf9ea. It runs
// until it gets SIGTERM. Some code is only compiled: it uses every field, type and function that programs
// could use then.
package main

import (
	"context"
	"database/sql/driver"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"limpet/server"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(dataDir, clientURL, peerURL string) error {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	doing := new(server.Doing)
	cfg := server.DefaultConfig()
	cfg.Name, cfg.DataDir, cfg.Version = "embedded", dataDir, "embedded"
	cfg.ListenClientURLs, cfg.AdvertiseClientURLs = []string{clientURL}, []string{clientURL}
	cfg.ListenPeerURLs, cfg.AdvertisePeerURLs = []string{peerURL}, []string{peerURL}
	cfg.InitialCluster = "embedded=" + peerURL
	cfg.MaxTxnOps = 2
	cfg.Snapshots.Schedule = "off"
	cfg.Doing = doing
	cfg.ShowToken = func(string) {}
	if err := cfg.Validate(); err != nil {
		return err
	}
	s, err := server.Start(ctx, cfg, log)
	if err != nil {
		return fmt.Errorf("start, %s: %w", doing, err)
	}
	if err := s.Alive(context.WithoutCancel(ctx)); err != nil { // the signal may have come already
		return err
	}
	if err := s.Reload(); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case err := <-s.Failed():
		fmt.Fprintln(os.Stderr, err)
	}
	return s.Stop()
}

// Assignments to the blank identifier compile only while names and types are what they were.
var (
	_ func(context.Context, server.Config, *slog.Logger) (*server.Server, error)                    = server.Start
	_ func(error, server.Config, *slog.Logger) bool                                                 = server.Rejoins
	_ func(context.Context, server.Config, server.Restoring, *slog.Logger) (server.Restored, error) = server.Restore
	_ func(server.Config, int64) error                                                              = server.MayRestore
	_ func(string) error                                                                            = server.MayMake
	_ func(string) ([]string, error)                                                                = server.EraseDataDir
	_ func(context.Context, string, string, server.Answer) error                                    = server.AskDatabase
	_ func(context.Context, string, string, server.Answer) error                                    = server.AskSnapshot
	_ func(server.Config, *slog.Logger) (*server.Recovery, error)                                   = server.OpenRecovery
	_ func(string) *server.Admin                                                                    = server.AdminOf
	_ interface {
		Leave(context.Context) error
		Flush(context.Context) (bool, error)
	} = (*server.Admin)(nil)
	_ interface {
		Close() error
		Run() (string, int64, error)
		Survey(context.Context) (*server.Survey, error)
		Unfinished() bool
	} = (*server.Recovery)(nil)

	_ error  = server.ErrOnlyMember
	_ string = server.SnapshotsName
	_ int64  = server.RestoreBump

	_ = server.Answer{Columns: func([]string) error { return nil }, Row: func([]driver.Value) error { return nil }}
	_ = server.Restoring{Database: "", Tail: 0, Bump: 0, MarkCompacted: true, Progress: func(_, _ int64) {}}
	_ = server.Restored{ClusterID: "", MemberID: "", Revision: 0, Members: []string{}, Secured: true}
	_ = server.Snapshots{Schedule: "", Retention: 0, Dir: "", Name: "", Compress: true}
	_ = server.SideTLS{ClientAuth: true, AllowedCNs: []string{}, AllowedHostnames: []string{}, SkipCallerSAN: true}
	_ = server.Survey{Cluster: "", Members: []server.Survivor{{ID: "", Name: "", Address: "", Here: true, Answers: true, Term: 0, Index: 0, Leader: true, Voter: true}}}
)

var _ = server.Config{
	Name: "", DataDir: "", WALDir: "",
	ListenClientURLs: []string{}, ListenClientHTTPURLs: []string{}, AdvertiseClientURLs: []string{}, ListenPeerURLs: []string{},
	AdvertisePeerURLs: []string{}, ListenMetricsURLs: []string{},
	InitialCluster: "", InitialClusterToken: "", InitialClusterState: "", SRVDomain: "", SRVName: "",
	DiscoveryURL: "", DiscoveryToken: "", DiscoveryEndpoints: []string{}, ForceNewCluster: true, ReusePort: true,
	Token: "", TokenFile: "", Join: []string{}, Discover: true, BootstrapExpect: 0, GossipAddress: "", StrictReconfig: true, MaxLearners: 0,
	ClientTLS: server.SideTLS{}, PeerTLS: server.SideTLS{}, AutoTLS: true, PeerAutoTLS: true,
	TLSMinVersion: "", TLSMaxVersion: "", CipherSuites: []string{},
	SnapshotCount: uint64(0), MaxLogBytes: int64(0), NoFsync: true, Heartbeat: time.Duration(0), Election: time.Duration(0),
	QuotaBytes: int64(0), MaxTxnOps: int(0), MaxRequestBytes: int(0), MaxStreams: uint32(0),
	KeepaliveMinTime: time.Duration(0), KeepaliveInterval: time.Duration(0), KeepaliveTimeout: time.Duration(0), ProgressEvery: time.Duration(0),
	Login:              server.DefaultConfig().Login,
	AutoCompactionMode: "", AutoCompactionRetention: "", Snapshots: server.Snapshots{}, CORS: []string{}, HostWhitelist: []string{},
	Gateway: true, V2: true, Pprof: true, Metrics: "", Version: "",
	ShowToken: func(string) {}, Doing: new(server.Doing),
}
