package serverflags

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/server"
)

// Ignored flags are those that limpet accepts and checks, but that change nothing. Each says why, in the help
// and, if it is set, once in the log.

// ignored returns an ignored flag. Its value has the type of def.
func ignored(name string, def any, why string) Setting {
	s := Setting{Name: name, IgnoredBecause: why, apply: func(*cli.Context, *server.Config) error { return nil }}
	switch def := def.(type) {
	case bool:
		s.Flag = &cli.BoolFlag{Name: name, Value: def, Usage: why, Category: categoryIgnored}
	case int:
		s.Flag = &cli.Int64Flag{Name: name, Value: int64(def), Usage: why, Category: categoryIgnored}
	case uint:
		s.Flag = &cli.Uint64Flag{Name: name, Value: uint64(def), Usage: why, Category: categoryIgnored}
	case time.Duration:
		s.Flag = &cli.DurationFlag{Name: name, Value: def, Usage: why, Category: categoryIgnored}
	case *cmdline.Amount:
		s.Flag = &cli.GenericFlag{Name: name, Value: def, Usage: why, Category: categoryIgnored}
	case string:
		s.Flag = &cli.StringFlag{Name: name, Value: def, Usage: why, Category: categoryIgnored}
	default:
		panic(fmt.Sprintf("cli: flag --%s cannot have a %T", name, def))
	}
	return s
}

func millisecondsAmount(n int64) *cmdline.Amount {
	return &cmdline.Amount{Count: n, Unit: time.Millisecond}
}

// ignoredChoice returns an ignored flag that takes only these values.
func ignoredChoice(name, def, why string, values ...string) Setting {
	s := ignored(name, def, why)
	s.apply = func(c *cli.Context, _ *server.Config) error {
		got := c.String(name)
		if slices.Contains(values, got) {
			return nil
		}
		return cmdline.InvalidValue(name, got, "one of "+strings.Join(values, ", "))
	}
	return s
}

const (
	reasonBbolt         = "limpet's database is SQLite, not bbolt"
	reasonLogFiles      = "--max-log-bytes limits the raft log, and old files are removed automatically"
	reasonPreVote       = "members always do a pre-vote before an election"
	reasonNoOwnCalls    = "limpet does not call itself over the network"
	reasonNoTraces      = "limpet sends no traces; /metrics with --metrics=extensive has latencies"
	reasonCorruptCheck  = "--corrupt-check-time compares all data, also before a compaction"
	reasonSmallSteps    = "compaction runs in steps that are too short to delay clients"
	reasonPeerDeadlines = "connections between members have their own deadlines"
	reasonNoProxy       = "a member is not a proxy: use limpet gateway start"
	reasonNoRotation    = "limpet does not rotate logs: journald or logrotate (copytruncate) do"
	reasonNoFeature     = "limpet does not have this feature"
	reasonNoDiscovery   = "limpet does not use discovery services"
	reasonOld           = "it has had no effect since etcd 2"
)

// ignoredSettings returns all flags without effect.
func ignoredSettings() []Setting {
	all := []Setting{
		ignored("initial-election-tick-advance", true, "limpet does not delay the first election of a member"),
		ignored("max-snapshots", uint(5), reasonLogFiles), ignored("max-wals", uint(5), reasonLogFiles),
		ignored("snapshot-catchup-entries", uint(5000), reasonLogFiles),
		ignored("memory-mlock", false, "limpet keeps its memory small instead of pinning it"),
		ignored("backend-bbolt-freelist-type", "map", reasonBbolt),
		ignored("backend-batch-interval", time.Duration(0), reasonBbolt), ignored("backend-batch-limit", 0, reasonBbolt),
		ignored("bootstrap-defrag-threshold-megabytes", uint(0), "the database returns free pages while it runs"),
		ignored("socket-reuse-address", false, "all listeners do this"),
		ignored("raft-read-timeout", 5*time.Second, reasonPeerDeadlines), ignored("raft-write-timeout", 5*time.Second, reasonPeerDeadlines),
		ignored("pre-vote", true, reasonPreVote),
		ignored("client-cert-file", "", reasonNoOwnCalls), ignored("client-key-file", "", reasonNoOwnCalls),
		ignored("self-signed-cert-validity", uint(1), "automatic certificates do not expire, so that boards without a clock can connect"),
		ignoredChoice("v2-deprecation", "write-only", "the v2 API is served as long as --enable-v2 is on", "not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"),
		ignored("compact-hash-check-time", time.Minute, reasonCorruptCheck),
		ignored("compaction-batch-limit", 1000, reasonSmallSteps), ignored("compaction-sleep-interval", 10*time.Millisecond, reasonSmallSteps),
		ignored("downgrade-check-time", 5*time.Second, "limpet has no periodic checks for downgrades"),
		ignored("enable-distributed-tracing", false, reasonNoTraces), ignored("distributed-tracing-address", "localhost:4317", reasonNoTraces),
		ignored("distributed-tracing-service-name", "etcd", reasonNoTraces), ignored("distributed-tracing-instance-id", "", reasonNoTraces),
		ignored("distributed-tracing-sampling-rate", 0, reasonNoTraces),
		ignoredChoice("logger", "zap", "limpet has one logger, with the format of zap", "zap", "capnslog", "default"),
		ignored("log-package-levels", "", "--log-level applies to all packages"),
		ignored("enable-log-rotation", false, reasonNoRotation),
		ignored("log-rotation-config-json", `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`, reasonNoRotation),
	}
	return append(append(all, ignoredDiscovery()...), ignoredOld()...)
}

// ignoredDiscovery returns the flags for discovery services and proxies. Values that would make the process a
// proxy, and not a member, are refused.
func ignoredDiscovery() []Setting {
	return []Setting{
		ignored("discovery-dial-timeout", 2*time.Second, reasonNoDiscovery), ignored("discovery-request-timeout", 5*time.Second, reasonNoDiscovery),
		ignored("discovery-keepalive-time", 2*time.Second, reasonNoDiscovery), ignored("discovery-keepalive-timeout", 6*time.Second, reasonNoDiscovery),
		ignored("discovery-insecure-transport", true, reasonNoDiscovery), ignored("discovery-insecure-skip-tls-verify", false, reasonNoDiscovery),
		ignored("discovery-cert", "", reasonNoDiscovery), ignored("discovery-key", "", reasonNoDiscovery), ignored("discovery-cacert", "", reasonNoDiscovery),
		ignored("discovery-user", "", reasonNoDiscovery), ignored("discovery-password", "", reasonNoDiscovery),
		ignored("discovery-proxy", "", reasonNoDiscovery), ignoredChoice("discovery-fallback", "exit", reasonNoDiscovery, "exit", "proxy"),
		ignoredChoice("proxy", "off", reasonNoProxy, "off"),
		ignored("proxy-failure-wait", millisecondsAmount(5000), reasonNoProxy), ignored("proxy-refresh-interval", millisecondsAmount(30000), reasonNoProxy),
		ignored("proxy-dial-timeout", millisecondsAmount(1000), reasonNoProxy), ignored("proxy-write-timeout", millisecondsAmount(5000), reasonNoProxy),
		ignored("proxy-read-timeout", millisecondsAmount(0), reasonNoProxy),
	}
}

// ignoredOld returns flags of etcd 3.3 to 3.5 that later releases do not have, and those that etcd itself
// ignores.
func ignoredOld() []Setting {
	out := []Setting{
		ignored("experimental-compact-hash-check-time", time.Minute, reasonCorruptCheck),
		ignored("experimental-enable-v2v3", "", "keys of the v2 and v3 APIs are separate, as in etcd without this flag"),
		ignored("experimental-compaction-batch-limit", 1000, reasonSmallSteps), ignored("experimental-compaction-sleep-interval", time.Duration(0), reasonSmallSteps),
		ignored("experimental-downgrade-check-time", 5*time.Second, "limpet has no periodic checks for downgrades"),
		ignored("experimental-memory-mlock", false, "limpet keeps its memory small instead of pinning it"),
		ignored("experimental-bootstrap-defrag-threshold-megabytes", uint(0), "the database returns free pages while it runs"),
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
		out = append(out, ignored("experimental-"+gate, gate == "txn-mode-write-with-shared-buffer", reasonNoFeature))
	}
	for _, name := range []string{
		"cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force", "max-result-buffer", "max-retry-attempts",
		"peer-heartbeat-interval", "peer-election-timeout", "retry-interval", "snapshot", "v", "vv", "test.coverprofile", "test.outputdir",
	} {
		s := ignored(name, false, reasonOld)
		s.Flag = &cli.GenericFlag{Name: name, Value: new(optionalText), Usage: reasonOld, Category: categoryIgnored}
		out = append(out, s)
	}
	return out
}

// optionalText is the value of a flag that stands alone or is followed by =TEXT, like the flags that etcd
// ignores. So in "-v --name m", --name is not the value of -v.
type optionalText string

// Set implements flag.Value.
func (a *optionalText) Set(s string) error { *a = optionalText(s); return nil }

// String implements flag.Value.
func (a *optionalText) String() string { return string(*a) }

// Get implements flag.Getter.
func (a *optionalText) Get() any { return string(*a) }

// IsBoolFlag tells package flag that the flag may stand alone.
func (a *optionalText) IsBoolFlag() bool { return true }
