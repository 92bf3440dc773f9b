package settings

import (
	"cmp"
	"net"
	"path/filepath"
	"time"

	_ "google.golang.org/grpc/encoding/gzip"

	"limpet/api"
	"limpet/backup/place"
	"limpet/backup/snapshot"
	"limpet/certs"
	"limpet/internal/fileutil"
	"limpet/login"
	"limpet/server/datadir"
)

// Config has the settings of a member. DefaultConfig returns the defaults, and Validate checks them.
type Config struct {
	Name    string
	DataDir string
	WALDir  string // the raft log is in a folder below it, from the first start on; empty: in DataDir

	ListenClientURLs     []string
	ListenClientHTTPURLs []string // for HTTP of clients, which then is not served at ListenClientURLs
	AdvertiseClientURLs  []string
	ListenPeerURLs       []string
	AdvertisePeerURLs    []string
	ListenMetricsURLs    []string
	InitialCluster       string // name=url,…; empty: this member alone
	InitialClusterToken  string
	InitialClusterState  string // new or existing
	SRVDomain            string // the domain whose SRV records name the members, instead of InitialCluster
	SRVName              string // end of the records' names; may be empty
	// Settings of etcd's discovery services, which limpet does not use. A new member refuses them.
	DiscoveryURL, DiscoveryToken string
	DiscoveryEndpoints           []string
	ForceNewCluster              bool // turn a member that has others into a cluster of its own
	ReusePort                    bool // SO_REUSEPORT on listeners
	CallFromAdvertised           bool // connect to other members from the address that AdvertisePeerURLs has

	Token           string   // the cluster's token; empty: none
	TokenFile       string   // the file that has the token, instead of Token
	K3s             bool     // the member is set up for k3s
	ClusterName     string   // empty: it has none
	Join            []string // gossip addresses of members, host or host:port
	Discover        bool     // find members on the local network
	BootstrapExpect int      // found the cluster together with so many members; 0 or 1: alone
	ExpectWitness   bool     // the cluster should have a witness
	WitnessAddress  string   // where to call the witness, host or host:port; empty: it calls the members
	GossipAddress   string   // host:port for gossip; empty: the default, if the member gossips
	PeerInterfaces  []string // names and subnets of the interfaces that members may use; empty: all
	StrictReconfig  bool     // protect the quorum when members change
	MaxLearners     int

	ClientTLS     SideTLS
	PeerTLS       SideTLS
	AutoTLS       bool // make the certificate for clients from the token, or from a secret of this member
	PeerAutoTLS   bool // encrypt between members without checking who the other side is; a token does more
	TLSMinVersion string
	TLSMaxVersion string // empty: the newest
	CipherSuites  []string

	// RestoreIfEmpty makes a sole member without data restore from Backup.Place before it starts.
	RestoreIfEmpty  bool
	RecoveryKey     string // opens an encrypted backup for that
	RecoveryKeyFile string // the file that has the key, instead of RecoveryKey

	SnapshotCount     uint64
	MaxLogBytes       int64 // size of the raft log on disk
	NoFsync           bool  // do not sync the raft log
	Heartbeat         time.Duration
	Election          time.Duration
	QuotaBytes        int64
	MaxTxnOps         int
	MaxRequestBytes   int
	AnswerBytes       int64  // memory that large answers share; 0: a part of the process's memory
	MemoryBytes       int64  // memory that the member plans with; 0: that of the process
	GRPCServer        string // wire, or classic for that of grpc-go; empty means wire
	MaxStreams        uint32
	KeepaliveMinTime  time.Duration
	KeepaliveInterval time.Duration
	KeepaliveTimeout  time.Duration
	ProgressEvery     time.Duration

	// HoldRenewals is how long renewals of Kubernetes Leases wait to share a sync: auto, off or a duration. Empty
	// means auto.
	HoldRenewals string

	Login login.Config

	AutoCompactionMode      string // periodic or revision
	AutoCompactionRetention string // a duration, hours, or a number of revisions; 0: off

	SlowRead, SlowRequest time.Duration // log reads, and all requests, that take longer; 0: never

	CompareEvery time.Duration // interval between comparisons of the members' data; 0: never

	Snapshots Snapshots
	Backup    Backup

	// CORS has the origins of web pages that may send requests. Empty: no page of another site; *: all.
	CORS []string
	// HostWhitelist has the host names that clients without TLS may use. Empty: programs may use any name, and
	// browsers the names of the console; *: all.
	HostWhitelist []string

	UI         bool     // serve the console
	UIWritable bool     // the console may change keys without authentication, also for other machines
	UIHosts    []string // further names by which browsers may call the member without TLS
	UIAddress  string   // the console's own port: host:port with TLS, or a URL; empty: it has none

	NotifyURL     string // the webhook for changes of the verdict; a secret; empty: none
	NotifyURLFile string // the file that has that URL, instead of NotifyURL

	Gateway bool // serve JSON over HTTP
	V2      bool // serve etcd's v2 API
	Pprof   bool
	Metrics string // basic or extensive
	Version string // version of limpet, for metrics and logs
	Service Service

	// Chosen has the names of those of these flags that an operator has given: name, listen-peer-urls,
	// initial-advertise-peer-urls, advertise-client-urls. If one of the others has its default, limpet
	// chooses a name or an address by which members find each other.
	Chosen []string

	// Misread has the parts of the settings that are ignored, or not read as they were written. Each is a phrase with
	// the remedy, and without the value, which may be a secret. The member reports them as a finding.
	Misread []string
	// Given is shipped with the backup, and has no other effect.
	Given Given

	// ShowToken, if set, is called once with the token that a new cluster got, after it was stored.
	ShowToken func(token string)
	// Doing, if set, shows what a start is doing.
	Doing *Doing

	// Machine, if set, replaces the network and the disk's timing. It is for tests in simulated time.
	Machine Machine
	// ScrubEvery, if set, is the time between two passes of the scrub, which then makes no pauses. It is for tests.
	ScrubEvery time.Duration
	// Hooks is for limpet's own tests, and may change in each release.
	Hooks Hooks
}

// Hooks replaces what a member finds on its machine, for tests.
type Hooks struct {
	Resolver *net.Resolver                            // of SRV records and hosts; nil: the system's
	SpaceOf  func(dir string) (fileutil.Space, error) // nil: fileutil.SpaceOf
	// IsInstalled applies the rules of package site for a service, but leaves the files beside the data directory.
	IsInstalled bool
}

// SideTLS has the settings of TLS for one side: clients, or other members.
type SideTLS struct {
	certs.Files
	ClientAuth       bool // clients need a certificate; members always do
	AllowedCNs       []string
	AllowedHostnames []string
	SkipCallerSAN    bool // accept members from addresses that their certificates do not name
}

// RestrictsCallers reports whether a setting limits which certificates are accepted.
func (t *SideTLS) RestrictsCallers() bool {
	return t.CRL != "" || len(t.AllowedCNs)+len(t.AllowedHostnames) > 0
}

// Snapshots has the settings of scheduled snapshots.
type Snapshots struct {
	Schedule  string // in cron's format; empty or off: none
	Retention int    // how many snapshots of a member are kept in each place
	Dir       string // empty: a folder in the data directory
	Name      string // with which their names begin
	Compress  bool   // compress snapshots that become smaller by it
	S3        place.S3
	Format    string // of the snapshots that clients get from the API: limpet or etcd; empty: limpet
}

// DefaultConfig returns etcd's defaults, and those of limpet's own settings.
func DefaultConfig() Config {
	return Config{
		Name:                    "default",
		ListenClientURLs:        []string{"http://localhost:2379"},
		AdvertiseClientURLs:     []string{"http://localhost:2379"},
		ListenPeerURLs:          []string{"http://localhost:2380"},
		AdvertisePeerURLs:       []string{"http://localhost:2380"},
		InitialClusterToken:     "etcd-cluster",
		InitialClusterState:     "new",
		StrictReconfig:          true,
		MaxLearners:             1,
		TLSMinVersion:           "TLS1.2",
		SnapshotCount:           10000,
		MaxLogBytes:             64 << 20,
		Heartbeat:               100 * time.Millisecond,
		Election:                time.Second,
		QuotaBytes:              api.DefaultQuotaBytes,
		MaxTxnOps:               api.DefaultMaxTxnOps,
		MaxRequestBytes:         api.DefaultMaxRequestBytes,
		HoldRenewals:            holdAuto,
		GRPCServer:              GRPCWire,
		MaxStreams:              1<<32 - 1,
		KeepaliveMinTime:        5 * time.Second,
		KeepaliveInterval:       2 * time.Hour,
		KeepaliveTimeout:        20 * time.Second,
		ProgressEvery:           10 * time.Minute,
		Login:                   login.Config{Token: "simple", TokenTTL: login.DefaultTokenTTL, Cost: login.DefaultCost},
		AutoCompactionMode:      "periodic",
		AutoCompactionRetention: "0",
		SlowRead:                100 * time.Millisecond,
		SlowRequest:             300 * time.Millisecond,
		CompareEvery:            24 * time.Hour,
		Snapshots: Snapshots{
			Schedule: "0 */12 * * *", Retention: 5, Name: "scheduled", Compress: true, Format: limpetFormat,
			S3: place.DefaultS3(),
		},
		Backup:  Backup{Interval: 10 * time.Second, Generation: 24 * time.Hour, Retention: 7},
		Gateway: true,
		UI:      true,
		V2:      true,
		Metrics: "basic",
	}
}

// Given has the settings of a member as an operator has written them. The backup carries them.
type Given struct {
	Flags map[string]string // by their names; without secrets, and with absolute paths
	Files []string          // the keys and certificates that Flags name
	// Digests has hashes of the secrets and files that the member reads only at its start, by the names of their flags.
	Digests map[string]string
}

// Secrets returns the secrets among the settings, to be removed from texts.
func (c *Config) Secrets() []string {
	secrets := []string{c.RecoveryKey} // it has no flag
	for _, f := range c.Flags() {
		if f.Is(Secret | Redacted) {
			secrets = append(secrets, f.Text())
		}
	}
	return secrets
}

// Values of --snapshot-format.
const (
	limpetFormat = "limpet"
	EtcdFormat   = "etcd"
)

// The values of Config.GRPCServer.
const (
	GRPCWire    = "wire"
	GRPCClassic = "classic"
)

// SnapshotDir returns the folder of this member's snapshots.
func (c *Config) SnapshotDir() snapshot.Dir {
	return snapshot.Dir{Path: cmp.Or(c.Snapshots.Dir, filepath.Join(c.DataDir, datadir.SnapshotsFolder))}
}
