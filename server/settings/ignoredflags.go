package settings

import "time"

// Ignored flags are those that limpet accepts and checks, but that change nothing. Each says why, in the help
// and, if it is set, once in the log.

// ignored returns an ignored flag. Its value has the type of def.
func ignored[T any](name string, def T, why string) Flag {
	return onIgnored.flag(name, &def, Private|Ignored, why)
}

// ignoredChoice returns an ignored flag that takes only these values.
func ignoredChoice(name, def, why string, values ...string) Flag {
	f := ignored(name, def, why)
	f.Choices = values
	return f
}

// Why flags are ignored.
const (
	reasonBbolt         = "limpet's database is SQLite, not bbolt"
	reasonLogFiles      = "--max-log-bytes limits the raft log, and old files are removed automatically"
	reasonPreVote       = "members always do a pre-vote before an election"
	reasonOnlyCommands  = "only commands on the node use it, and not the member"
	reasonNoTraces      = "limpet sends no traces; /metrics with --metrics=extensive has latencies"
	reasonCorruptCheck  = "--corrupt-check-time compares all data, also before a compaction"
	reasonSmallSteps    = "compaction runs in steps that are too short to delay clients"
	reasonPeerDeadlines = "connections between members have their own timeouts"
	reasonNoProxy       = "a member is not a proxy: use limpet gateway start"
	reasonNoRotation    = "limpet does not rotate logs: use journald or logrotate (copytruncate)"
	ReasonNoFeature     = "limpet does not have this feature"
	reasonNoDiscovery   = "limpet does not use discovery services"
	reasonOld           = "it has had no effect since etcd 2"
)

// ignoredFlags returns all flags without effect.
func ignoredFlags() Flags {
	all := Flags{
		ignored("initial-election-tick-advance", true, "limpet does not delay the first election of a member"),
		ignored("max-snapshots", uint(5), reasonLogFiles), ignored("max-wals", uint(5), reasonLogFiles),
		ignored("snapshot-catchup-entries", uint(5000), reasonLogFiles),
		ignored("memory-mlock", false, "limpet does not lock its memory in RAM"),
		ignored("backend-bbolt-freelist-type", "map", reasonBbolt),
		ignored("backend-batch-interval", time.Duration(0), reasonBbolt), ignored("backend-batch-limit", 0, reasonBbolt),
		ignored("bootstrap-defrag-threshold-megabytes", uint(0), "the database releases free space automatically"),
		ignored("socket-reuse-address", false, "all listeners already reuse addresses"),
		ignored("raft-read-timeout", 5*time.Second, reasonPeerDeadlines), ignored("raft-write-timeout", 5*time.Second, reasonPeerDeadlines),
		ignored("pre-vote", true, reasonPreVote),
		ignored("client-cert-file", "", reasonOnlyCommands).with(KeyFile),
		ignored("client-key-file", "", reasonOnlyCommands).with(KeyFile),
		ignored("self-signed-cert-validity", uint(1), "automatic certificates do not expire, "+
			"so that nodes with a wrong clock can connect"),
		ignoredChoice("v2-deprecation", "write-only", "the v2 API is served as long as --enable-v2 is on", "not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"),
		ignored("compact-hash-check-time", time.Minute, reasonCorruptCheck),
		ignored("compaction-batch-limit", 1000, reasonSmallSteps), ignored("compaction-sleep-interval", 10*time.Millisecond, reasonSmallSteps),
		ignored("downgrade-check-time", 5*time.Second, "limpet has no periodic checks for downgrades"),
		ignored("enable-distributed-tracing", false, reasonNoTraces), ignored("distributed-tracing-address", "localhost:4317", reasonNoTraces),
		ignored("distributed-tracing-service-name", "etcd", reasonNoTraces), ignored("distributed-tracing-instance-id", "", reasonNoTraces),
		ignored("distributed-tracing-sampling-rate", 0, reasonNoTraces),
		ignoredChoice("logger", "zap", "limpet has one logger, which uses zap's format", "zap", "capnslog", "default"),
		ignored("log-package-levels", "", "--log-level applies to all packages"),
		ignored("enable-log-rotation", false, reasonNoRotation),
		ignored("log-rotation-config-json", `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`, reasonNoRotation),
	}
	return append(append(all, ignoredDiscovery()...), ignoredOld()...)
}

// ignoredDiscovery returns the flags for discovery services and proxies. Values that would make the process a
// proxy, and not a member, are refused.
func ignoredDiscovery() Flags {
	all := Flags{
		ignored("discovery-dial-timeout", 2*time.Second, reasonNoDiscovery), ignored("discovery-request-timeout", 5*time.Second, reasonNoDiscovery),
		ignored("discovery-keepalive-time", 2*time.Second, reasonNoDiscovery), ignored("discovery-keepalive-timeout", 6*time.Second, reasonNoDiscovery),
		ignored("discovery-insecure-transport", true, reasonNoDiscovery), ignored("discovery-insecure-skip-tls-verify", false, reasonNoDiscovery),
		ignored("discovery-cert", "", reasonNoDiscovery), ignored("discovery-key", "", reasonNoDiscovery), ignored("discovery-cacert", "", reasonNoDiscovery),
		ignored("discovery-user", "", reasonNoDiscovery).with(HasPassword),
		onIgnored.flag("discovery-password", new(""), Secret|Ignored, reasonNoDiscovery),
		ignored("discovery-proxy", "", reasonNoDiscovery), ignoredChoice("discovery-fallback", "exit", reasonNoDiscovery, "exit", "proxy"),
	}
	for i := range all {
		all[i].traits |= FormsCluster
	}
	return append(all,
		ignoredChoice("proxy", "off", reasonNoProxy, "off"),
		ignored("proxy-failure-wait", 5*time.Second, reasonNoProxy).with(Milliseconds),
		ignored("proxy-refresh-interval", 30*time.Second, reasonNoProxy).with(Milliseconds),
		ignored("proxy-dial-timeout", time.Second, reasonNoProxy).with(Milliseconds),
		ignored("proxy-write-timeout", 5*time.Second, reasonNoProxy).with(Milliseconds),
		ignored("proxy-read-timeout", time.Duration(0), reasonNoProxy).with(Milliseconds),
	)
}

// ignoredOld returns flags of etcd 3.3 to 3.5 that later releases do not have, and those that etcd itself
// ignores.
func ignoredOld() Flags {
	out := Flags{
		ignored("experimental-compact-hash-check-time", time.Minute, reasonCorruptCheck),
		ignored("experimental-enable-v2v3", "", "keys of the v2 and v3 APIs are separate, as in etcd without this flag"),
		ignored("experimental-compaction-batch-limit", 1000, reasonSmallSteps), ignored("experimental-compaction-sleep-interval", time.Duration(0), reasonSmallSteps),
		ignored("experimental-downgrade-check-time", 5*time.Second, "limpet has no periodic checks for downgrades"),
		ignored("experimental-memory-mlock", false, "limpet does not lock its memory in RAM"),
		ignored("experimental-bootstrap-defrag-threshold-megabytes", uint(0), "the database releases free space "+
			"automatically"),
		ignored("experimental-backend-bbolt-freelist-type", "map", reasonBbolt),
		ignored("experimental-snapshot-catchup-entries", uint(5000), reasonLogFiles),
		ignored("experimental-enable-distributed-tracing", false, reasonNoTraces), ignored("experimental-distributed-tracing-address", "localhost:4317", reasonNoTraces),
		ignored("experimental-distributed-tracing-service-name", "etcd", reasonNoTraces), ignored("experimental-distributed-tracing-instance-id", "", reasonNoTraces),
		ignored("experimental-distributed-tracing-sampling-rate", 0, reasonNoTraces),
	}
	for _, gate := range []string{
		"initial-corrupt-check", "compact-hash-check-enabled", "enable-lease-checkpoint", "enable-lease-checkpoint-persist",
		"txn-mode-write-with-shared-buffer", "stop-grpc-service-on-defrag",
	} {
		out = append(out, ignored("experimental-"+gate, gate == "txn-mode-write-with-shared-buffer", ReasonNoFeature))
	}
	for _, name := range []string{
		"cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force", "max-result-buffer", "max-retry-attempts",
		"peer-heartbeat-interval", "peer-election-timeout", "retry-interval", "snapshot", "v", "vv", "test.coverprofile", "test.outputdir",
	} {
		out = append(out, ignored(name, "", reasonOld).with(OptionalValue))
	}
	return out
}
