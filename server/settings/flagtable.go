package settings

// Flags returns the table of all flags of limpet server, whose values point into c. The help has this order within
// each category. The flags have etcd's names, and those for a bucket have the names of k3s.
func (c *Config) Flags() Flags {
	s3 := &c.Snapshots.S3
	return append(Flags{
		onMember.flag("config-file", new(""), Private|OfProcess|NotShipped|Common,
			"YAML file whose keys are flag names; all other flags and variables are then ignored"),
		onLogging.flag("log-level", new("info"), Public|OfProcess|Common, "debug, info, warn or error"),
		onLogging.flag("log-format", new("json"), Private|OfProcess,
			"json or text; on a terminal, the default is text"),
		onLogging.flag("log-outputs", new([]string{"default"}), Private|OfProcess, "stderr, stdout or file names"),
		onMember.flag("version", new(false), Private|OfProcess, "print the versions and exit"),

		onMember.flag("name", &c.Name, Public|OfBoard|Common,
			"name of this member (default: the hostname, or the word default if there is no token and no gossip)"),
		onMember.flag("data-dir", &c.DataDir, Public|Path|Common,
			"directory for this member's data and identity (default: default.limpet, or NAME.limpet with --name)"),
		onMember.flag("wal-dir", &c.WALDir, Public|Path, "directory for the raft log, for example on its own disk; "+
			"cannot be changed after the first start (default: the data directory)"),
		onMember.flag("snapshot-count", &c.SnapshotCount, Public, "number of new entries after which the raft log "+
			"may be trimmed"),
		onMember.flag("max-log-bytes", &c.MaxLogBytes, Public|Bytes,
			"maximum size of the raft log on disk, such as 64MiB. When limpet trims the log, "+
				"it keeps a quarter of this size, so that slow members can catch up"),
		onMember.flag("hold-renewals", &c.HoldRenewals, Public,
			"how long to delay Kubernetes Lease renewals, so that several share one disk flush: off, auto, or a "+
				"duration up to 900ms. auto means 900ms if any member is on an SD card or eMMC. If members differ, "+
				"the shortest value applies"),
		onMember.flag("heartbeat-interval", &c.Heartbeat, Public|Milliseconds, "accepted for compatibility with "+
			"etcd; must be at most a fifth of --election-timeout. "+
			"limpet derives its own heartbeat interval from that timeout"),
		onMember.flag("election-timeout", &c.Election, Public|Milliseconds,
			"how long a member waits for the leader before it starts an election. "+
				"The minimum lease TTL is 1.5 times this timeout"),
		onMember.flag("corrupt-check-time", &c.CompareEvery, Public|OfCluster,
			"interval between corruption checks, which compare the members' data; 0 disables the checks"),
		onClients.flag("listen-client-urls", &c.ListenClientURLs, Public|OfCluster|Access|ListenURLs|Common,
			"URLs to listen on for clients"),
		onClients.flag("listen-client-http-urls", &c.ListenClientHTTPURLs, Public|OfCluster|Access|ListenURLs,
			"URLs to listen on for HTTP clients; --listen-client-urls then serves only gRPC"),
		onClients.flag("cors", &c.CORS, Private|OfCluster|Access,
			"origins allowed to send cross-origin requests, as http://host:port; * for all (default: none)"),
		onClients.flag("host-whitelist", &c.HostWhitelist, Private|NotCarried|AllowList|Restricts,
			"hostnames that plain HTTP requests to the client port may use, which prevents DNS rebinding; * allows "+
				"all. Include 127.0.0.1 for limpet's own commands (default: programs may use any name; "+
				"for browsers, see --ui-hosts)").ownAccess(hasAddresses),
		onClients.flag("advertise-client-urls", &c.AdvertiseClientURLs, Public|OfBoard|Common,
			"client URLs that this member advertises to clients").ownAccess(hasAddresses),
		onClients.flag("socket-reuse-port", &c.ReusePort, Private,
			"let another process listen on the same ports, for example during an upgrade"),
		onClients.flag("grpc-server", &c.GRPCServer, Public,
			"which gRPC server to use: wire is limpet's own, and classic is grpc-go, which needs more CPU. "+
				"Try classic if a client fails with wire"),
		onClients.flag("max-concurrent-streams", &c.MaxStreams, Public, "maximum concurrent streams per client"),
		onClients.flag("grpc-keepalive-min-time", &c.KeepaliveMinTime, Private,
			"minimum interval between a client's pings"),
		onClients.flag("grpc-keepalive-interval", &c.KeepaliveInterval, Private,
			"idle time after which the server pings a client"),
		onClients.flag("grpc-keepalive-timeout", &c.KeepaliveTimeout, Private, "time to wait for the answer to a ping"),
		onClients.flag("watch-progress-notify-interval", &c.ProgressEvery, Public,
			"interval of periodic watch progress notifications"),
		onEtcdCluster.flag("listen-peer-urls", &c.ListenPeerURLs, Public|NotCarried,
			"URLs to listen on for other members").ownAccess(hasAddresses),
		onEtcdCluster.flag("initial-advertise-peer-urls", &c.AdvertisePeerURLs, Public|OfBoard,
			"peer URLs that this member advertises to other members"),
		onLimpetCluster.flag("cluster-name", &c.ClusterName, Public|OfCluster|Access|Common,
			"name of the cluster, such as its location. A new member joins only a cluster with this name, "+
				"and a restore uses the name to find the backup"),
		onLimpetCluster.flag("k3s", &c.K3s, Public|NotCarried,
			"marks the cluster as a k3s datastore; limpet k3s setup sets this flag. "+
				"New members must then require client certificates, and this machine backs up its k3s files").
			ownAccess(isInCommand),
		onLimpetCluster.flag("token", &c.Token, Secret,
			"the cluster's shared secret, which encrypts all traffic between members; at least 32 hexadecimal "+
				"digits. LIMPET_TOKEN and --token-file are safer than this flag (default: "+
				"the token in the data directory, which the first member generates)").ownAccess(isInCommand),
		onLimpetCluster.flag("token-file", &c.TokenFile, Private|Path|Common,
			"file that holds the token").ownAccess(isInCommand),
		onLimpetCluster.flag("join", &c.Join, Public|FormsCluster|Common,
			"gossip addresses of members to join, as host or host:port; may be repeated"),
		onLimpetCluster.flag("discover", &c.Discover, Public|FormsCluster|Common,
			"search the local network for members to join; needs the token"),
		onLimpetCluster.flag("bootstrap-expect", &c.BootstrapExpect, Public|FormsCluster|Common,
			"start a new cluster when this many members without data have found each other"),
		onLimpetCluster.flag("expect-witness", &c.ExpectWitness, Public|FormsCluster|Common,
			"warn in limpet status, and with an alert, until a witness has joined; see limpet witness --help"),
		onLimpetCluster.flag("witness-address", &c.WitnessAddress, Public|FormsCluster,
			"host or host:port of a witness that cannot reach this member; the member then connects to the witness"),
		onLimpetCluster.flag("gossip-address", &c.GossipAddress, Public|NotCarried,
			"host:port for gossip, TCP and UDP (default: "+
				"0.0.0.0:2382 with a token, else 127.0.0.1:2382 if gossip is needed)").ownAccess(hasAddresses),
		onLimpetCluster.flag("peer-interface", &c.PeerInterfaces, Public|OfBoard|Restricts,
			"use only these interfaces or subnets between members, such as eth1 or 10.0.0.0/24 (default: all)").
			ownAccess(hasAddresses),
		onEtcdCluster.flag("strict-reconfig-check", &c.StrictReconfig, Private|OfCluster,
			"refuse membership changes that would endanger the quorum"),
		onEtcdCluster.flag("max-learners", &c.MaxLearners, Private|OfCluster,
			"maximum number of learners that may be added manually"),
		onEtcdCluster.flag("initial-cluster", &c.InitialCluster, Public|FormsCluster,
			"members of the new cluster, as name=url; comma-separated"),
		onEtcdCluster.flag("initial-cluster-state", &c.InitialClusterState, Public|FormsCluster, "new or existing"),
		onEtcdCluster.flag("initial-cluster-token", &c.InitialClusterToken, Private|FormsCluster,
			"name of the new cluster").ownAccess("only the founders of a cluster use it, and they compare it"),
		onEtcdCluster.flag("discovery-srv", &c.SRVDomain, Private|FormsCluster, "domain whose SRV records "+
			"_etcd-server-ssl._tcp (https) and _etcd-server._tcp (http) list the members of the new cluster"),
		onEtcdCluster.flag("discovery-srv-name", &c.SRVName, Private|FormsCluster,
			"suffix of the SRV record names, as in _etcd-server-NAME._tcp"),
		onEtcdCluster.flag("discovery", &c.DiscoveryURL, Private|FormsCluster, "refused at the first start: "+
			"limpet does not use discovery services; use --join, --discover or --bootstrap-expect instead"),
		onEtcdCluster.flag("discovery-token", &c.DiscoveryToken, Secret|FormsCluster, "refused, like --discovery"),
		onEtcdCluster.flag("discovery-endpoints", &c.DiscoveryEndpoints, Private|FormsCluster,
			"refused, like --discovery"),
		onUnsafe.flag("force-new-cluster", &c.ForceNewCluster, Public|FormsCluster,
			"turn this member into a standalone cluster that keeps all its data. Unlike limpet recover, "+
				"it asks for no confirmation. Use it only if the other members are permanently lost"),
		onUnsafe.flag("unsafe-no-fsync", &c.NoFsync, Public|NotCarried,
			"do not flush writes to disk; a power failure can destroy data; for tests only"),
		onUsers.flag("auth-token", &c.Login.Token, Private|OfCluster|Access,
			"simple, or comma-separated JWT options: jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=10m"),
		onUsers.flag("auth-token-ttl", &c.Login.TokenTTL, Private|OfCluster|Access|Seconds,
			"how long an unused simple token stays valid"),
		onUsers.flag("bcrypt-cost", &c.Login.Cost, Private|OfCluster,
			"bcrypt cost for passwords, 4 to 31; each step doubles the time of a check"),
		onLimits.flag("quota-backend-bytes", &c.QuotaBytes, Public|Bytes|OfCluster|Common,
			"database size at which writes are refused, such as 4GB; 0 means 2 GiB, negative means no limit"),
		onLimits.flag("max-txn-ops", &c.MaxTxnOps, Public|OfCluster, "maximum number of operations in one transaction"),
		onLimits.flag("max-request-bytes", &c.MaxRequestBytes, Public|Bytes|OfCluster,
			"maximum size of one request, such as 2MiB"),
		onCompaction.flag("auto-compaction-mode", &c.AutoCompactionMode, Public|OfCluster, "periodic or revision"),
		onCompaction.flag("auto-compaction-retention", &c.AutoCompactionRetention, Public|OfCluster|Common,
			"how much history to keep: a duration or a number of hours, or in revision mode a number of revisions. "+
				"0 keeps everything"),
		onLogging.flag("listen-metrics-urls", &c.ListenMetricsURLs, Public|ListenURLs|Common,
			"extra URLs for metrics and health").ownAccess(onlyOpens),
		onLogging.flag("notify-url", &c.NotifyURL, Secret|Common,
			"webhook for plain-text notifications, such as https://ntfy.sh/TOPIC. limpet sends a test message, and "+
				"then a message whenever the verdict of limpet doctor changes. The URL is a secret, "+
				"so prefer LIMPET_NOTIFY_URL or --notify-url-file"),
		onLogging.flag("notify-url-file", &c.NotifyURLFile, Private|KeyFile|NotCarried,
			"file that holds the webhook URL"),
		onClients.flag("enable-v2", &c.V2, Public|OfCluster|Access, "serve etcd's v2 API, under /v2/"),
		onClients.flag("ui", &c.UI, Public|OfCluster|Access, "serve the web console under /ui/"),
		onClients.flag("ui-address", &c.UIAddress, Public|ListenURLs|Common,
			"separate port for the console, such as :2384, with TLS and a login (see limpet console); "+
				"http://HOST:PORT disables TLS").ownAccess(onlyOpens),
		onClients.flag("ui-writable", &c.UIWritable, Public|NotCarried,
			"let the console change keys even if other machines can reach it and authentication is off").
			ownAccess(onlyOpens),
		onClients.flag("ui-hosts", &c.UIHosts, Private|NotCarried,
			"hostnames that browsers may use without TLS, in addition to "+
				"IP addresses, this machine's hostname and the names in --advertise-client-urls").ownAccess(onlyOpens),
		onClients.flag("enable-grpc-gateway", &c.Gateway, Private|OfCluster|Access,
			"serve the v3 API as JSON over HTTP, under /v3/"),
		onLogging.flag("metrics", &c.Metrics, Private, "basic, or extensive to add gRPC latency histograms"),
		onLogging.flag("warning-apply-duration", &c.SlowRead, Private,
			"log reads that take longer than this; 0 disables the warning"),
		onLogging.flag("warning-unary-request-duration", &c.SlowRequest, Private,
			"log any request that takes longer than this; 0 disables the warning"),
		onLogging.flag("enable-pprof", &c.Pprof, Private|NotCarried,
			"serve Go's profiles under /debug/pprof/").ownAccess(onlyOpens),

		onTLS.flag("cert-file", &c.ClientTLS.Cert, Private|OfCluster|KeyFile,
			"PEM file with the server certificate for the client port. limpet reloads all TLS files when they change"),
		onTLS.flag("key-file", &c.ClientTLS.Key, Private|OfCluster|KeyFile, "key for --cert-file"),
		onTLS.flag("auto-tls", &c.AutoTLS, Public|OfCluster|Access,
			"serve clients with an automatic certificate. limpet derives the CA from the cluster's token. "+
				"Without a token, this member generates its own CA. To print the CA, run limpet cert ca"),
		onTLS.flag("client-cert-auth", &c.ClientTLS.ClientAuth, Public|OfCluster|Access|Restricts,
			"require client certificates (mutual TLS). "+
				"They must come from a CA in --trusted-ca-file. Without that flag, "+
				"limpet trusts the cluster's CA if --auto-tls is set, and otherwise the system's CAs"),
		onTLS.flag("trusted-ca-file", &c.ClientTLS.TrustedCA, Private|OfCluster|Access|KeyFile|Restricts,
			"CAs for client certificates, which clients then need. To log them in as users, add --client-cert-auth"),
		onTLS.flag("client-crl-file", &c.ClientTLS.CRL, Private|OfCluster|Access|KeyFile|Restricts,
			"revocation lists (CRLs) for client certificates, DER or PEM; needs --client-cert-auth"),
		onTLS.flag("client-cert-allowed-hostname", &c.ClientTLS.AllowedHostnames,
			Private|OfCluster|Access|AllowList|Restricts,
			"accept only client certificates with one of these hostnames; needs --client-cert-auth"),
		onTLS.flag("client-cert-allowed-cn", &c.ClientTLS.AllowedCNs, Private|OfCluster|Access|AllowList|Restricts,
			"accept only client certificates with one of these common names; needs --client-cert-auth. "+
				"Include root for limpet's own commands"),
		onTLS.flag("peer-cert-file", &c.PeerTLS.Cert, Private|OfCluster|Access|KeyFile,
			"PEM file with the certificate for https peer URLs; "+
				"the certificate must allow both server and client authentication"),
		onTLS.flag("peer-key-file", &c.PeerTLS.Key, Private|OfCluster|KeyFile, "key for --peer-cert-file"),
		onTLS.flag("peer-client-cert-file", &c.PeerTLS.CallerCert, Private|KeyFile,
			"certificate for outgoing connections to other members (default: --peer-cert-file)"),
		onTLS.flag("peer-client-key-file", &c.PeerTLS.CallerKey, Private|KeyFile, "key for --peer-client-cert-file"),
		onTLS.flag("peer-client-cert-auth", &c.PeerTLS.ClientAuth, Public,
			"no effect: members with a token or --peer-cert-file always check each other's certificates"),
		onTLS.flag("peer-trusted-ca-file", &c.PeerTLS.TrustedCA, Private|OfCluster|Access|KeyFile|Restricts,
			"CAs for peer certificates; needs --peer-cert-file (default: the system's CAs)"),
		onTLS.flag("peer-crl-file", &c.PeerTLS.CRL, Private|OfCluster|Access|KeyFile|Restricts,
			"revocation lists (CRLs) for peer certificates, DER or PEM; needs --peer-cert-file"),
		onTLS.flag("peer-cert-allowed-cn", &c.PeerTLS.AllowedCNs, Private|OfCluster|Access|AllowList|Restricts,
			"accept only peer certificates with one of these common names; needs --peer-cert-file"),
		onTLS.flag("peer-cert-allowed-hostname", &c.PeerTLS.AllowedHostnames,
			Private|OfCluster|Access|AllowList|Restricts,
			"accept only peer certificates with one of these hostnames; needs --peer-cert-file"),
		onTLS.flag("peer-skip-client-san-verification", &c.PeerTLS.SkipCallerSAN, Private|OfCluster|Access,
			"accept members that connect from an address that is not in their certificate"),
		onTLS.flag("peer-auto-tls", &c.PeerAutoTLS, Public|NotCarried,
			"encrypt traffic between members without a token; anyone "+
				"who can reach the peer port can then become a member").
			ownAccess("the token in the command for the next node replaces it"),
		onTLS.flag("tls-min-version", &c.TLSMinVersion, Public|OfCluster|Access|Restricts,
			"minimum TLS version for clients, and for members with their own certificates: TLS1.2 or TLS1.3"),
		onTLS.flag("tls-max-version", &c.TLSMaxVersion, Public|OfCluster|Access,
			"maximum version: TLS1.2 or TLS1.3 (default: TLS1.3)"),
		onTLS.flag("cipher-suites", &c.CipherSuites, Public|OfCluster|Access|Restricts,
			"TLS 1.2 cipher suites, by their standard names (default: Go's)"),

		onSnapshots.flag("snapshot-schedule", &c.Snapshots.Schedule, Public|Common,
			"cron schedule for snapshots (minute, hour, day of month, month, day of week), or off; a snapshot is "+
				"skipped if nothing has changed"),
		onSnapshots.flag("snapshot-retention", &c.Snapshots.Retention, Public,
			"how many snapshots of this member to keep, in the directory and in the bucket"),
		onSnapshots.flag("snapshot-dir", &c.Snapshots.Dir, Public|Path|Common,
			"directory or s3://bucket/prefix for snapshots. Use another disk than for the data, "+
				"so that they survive a disk failure (default: snapshots in the data directory)"),
		onSnapshots.flag("snapshot-name", &c.Snapshots.Name, Private,
			"prefix of snapshot names; the member name, the cluster ID and the time are appended"),
		onSnapshots.flag("snapshot-compress", &c.Snapshots.Compress, Private, "compress snapshots with zstd"),
		onSnapshots.flag("snapshot-format", &c.Snapshots.Format, Private, "format of the file that etcdctl snapshot "+
			"save gets: limpet, or etcd if etcdutl must read it. limpet's own snapshots are not affected"),
		onSnapshots.flag("s3-bucket", &s3.Bucket, Private,
			"existing bucket in an S3-compatible store; the leader uploads its snapshots there"),
		onSnapshots.flag("s3-endpoint", &s3.Endpoint, Private, "S3 endpoint, as host:port or URL"),
		onSnapshots.flag("s3-folder", &s3.Folder, Private, "prefix (folder) in the bucket"),
		onSnapshots.flag("s3-region", &s3.Region, Private,
			"region of the bucket (default: the region that the store reports)"),
		onSnapshots.flag("s3-bucket-lookup-type", &s3.Lookup, Private, "bucket addressing style: dns for "+
			"bucket.host, or path for host/bucket (default: auto, which depends on the store)"),
		onSnapshots.flag("s3-access-key", &s3.AccessKey, Private|Redacted,
			"access key ID (default: the credentials in the AWS and MinIO environment variables and files)"),
		onSnapshots.flag("s3-secret-key", &s3.SecretKey, Secret,
			"secret access key; LIMPET_S3_SECRET_KEY or a file is safer, since other users cannot see them"),
		onSnapshots.flag("s3-secret-key-file", &s3.SecretKeyFile, Private|KeyFile, "file with the secret key"),
		onSnapshots.flag("s3-session-token", &s3.SessionToken, Secret, "session token for temporary credentials"),
		onSnapshots.flag("s3-credentials-file", &s3.CredentialsFile, Private|KeyFile,
			"credentials file in the format of ~/.aws/credentials; changes to the file apply without a restart"),
		onSnapshots.flag("s3-endpoint-ca", &s3.CAFile, Private|KeyFile,
			"CAs for the S3 endpoint's certificate, PEM (default: the system's CAs)"),
		onSnapshots.flag("s3-skip-ssl-verify", &s3.SkipVerify, Private, "do not verify the S3 endpoint's certificate"),
		onSnapshots.flag("s3-insecure", &s3.Insecure, Private, "connect to the S3 endpoint with plain http"),
		onSnapshots.flag("s3-timeout", &s3.Timeout, Private,
			"how long an upload or download may stall. S3 connections use HTTPS_PROXY and NO_PROXY"),

		onBackup.flag("backup", &c.Backup.Place, Public|Path|Common,
			"upload all changes to this backup destination: an existing directory on another disk, or "+
				"s3://bucket/prefix. A bucket uses the credentials of the --s3 flags, "+
				"and --s3-endpoint unless you append ?endpoint=HOST"),
		onBackup.flag("backup-interval", &c.Backup.Interval, Public, "maximum time until a change is uploaded"),
		onBackup.flag("backup-generation", &c.Backup.Generation, Public,
			"interval between full backups; each one starts a new generation"),
		onBackup.flag("backup-retention", &c.Backup.Retention, Public, "how many generations to keep"),
		onBackup.flag("backup-public-key", &c.Backup.PublicKey, Private|Common,
			"encrypt the backup, and snapshots outside the data directory, with this key from limpet backup key; "+
				"none: no encryption"),
		onBackup.flag("backup-include", &c.Backup.Include, Private,
			"files and directories to back up, such as the k3s token; needs encryption; may be repeated"),
		onBackup.flag("restore-if-empty", &c.RestoreIfEmpty, Public|NotShipped,
			"restore from --backup at startup if the data directory is empty; only for a standalone member"),
		onBackup.flag("recovery-key-file", &c.RecoveryKeyFile, Private|Path|NotShipped, "file with the recovery key, "+
			"for --restore-if-empty from an encrypted backup (default: the key in LIMPET_RECOVERY_KEY)"),

		olderName("ca-file", "trusted-ca-file", "2", "").with(KeyFile),
		olderName("peer-ca-file", "peer-trusted-ca-file", "2", "").with(KeyFile),
		olderName("log-output", "log-outputs", "3.3", []string{}),
		olderName("debug", "log-level debug", "3.3", false),
		experimental("watch-progress-notify-interval", c.ProgressEvery),
		experimental("corrupt-check-time", c.CompareEvery),
		experimental("warning-apply-duration", c.SlowRead),
		experimental("warning-unary-request-duration", c.SlowRequest),
		experimental("max-learners", c.MaxLearners),
		experimental("peer-skip-client-san-verification", c.PeerTLS.SkipCallerSAN),
		onIgnored.flag("experimental-set-member-localaddr", &c.CallFromAdvertised, Private|NotCarried,
			"same as --feature-gates=SetMemberLocalAddr=true (etcd 3.5)"),
		onEtcdCluster.flag("feature-gates", new(""), Private, "SetMemberLocalAddr=true connects to other members "+
			"from this member's advertised peer address; etcd's other feature gates have no effect; comma-separated"),
	}, ignoredFlags()...)
}
