package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"limpet/api"
	"limpet/backup/place"
	"limpet/backup/snapshot"
	"limpet/certs"
	"limpet/cluster"
	"limpet/internal/kubelease"
	"limpet/internal/localnet"
	"limpet/server/autocompact"
	"limpet/server/clientport"
)

const (
	// minLogBytes is the smallest limit for the raft log. Only tests want one as small.
	minLogBytes = 1 << 20
	// LargestRequest is half of what earlier releases store as one entry of the log.
	LargestRequest = 32 << 20
	// maxExpect is how many members can found a cluster together.
	maxExpect = 9
)

// NearlyFull returns the size above which a database has hardly any room left within its quota. With a small quota,
// one large write needs more than a tenth.
func NearlyFull(quota int64) int64 {
	const largeWrite = 2 << 20
	return quota - max(quota/10, min(largeWrite, quota/2))
}

// Validate fills in settings that are empty, and returns an error if a member could not start with
// them. The error names the setting and the remedy. What is valid can depend on the data directory, and
// on the addresses of host names: Validate reads them and changes nothing.
func (c *Config) Validate() error {
	c.setDefaults()
	if err := c.check(); err != nil {
		return err
	}
	if err := checkTokenFileName(c.TokenFile); err != nil {
		return err
	}
	s := Inspect(*c)
	if err := s.setAdvertised(); err != nil {
		return err
	}
	c.AdvertiseClientURLs = s.AdvertiseClientURLs
	return s.check()
}

// setDefaults fills in settings that are empty, and sorts URLs, as etcd does.
func (c *Config) setDefaults() {
	c.DataDir = cmp.Or(c.DataDir, c.Name+".limpet")
	c.QuotaBytes = cmp.Or(c.QuotaBytes, api.DefaultQuotaBytes)
	for _, urls := range []*[]string{&c.ListenClientURLs, &c.ListenPeerURLs, &c.AdvertiseClientURLs, &c.AdvertisePeerURLs, &c.ListenMetricsURLs} {
		*urls = slices.Compact(slices.Sorted(slices.Values(*urls)))
	}
}

// check returns the first error in the settings themselves. It reads no files and asks no DNS.
func (c *Config) check() error {
	_, retentionErr := autocompact.ParseRetention(c.AutoCompactionMode, c.AutoCompactionRetention)
	_, holdErr := c.ParseHold()
	return cmp.Or(
		checkURLs("listen-client-urls", c.ListenClientURLs, toListen),
		checkURLs("listen-peer-urls", c.ListenPeerURLs, toListenForPeers),
		checkOptionalURLs("advertise-client-urls", c.AdvertiseClientURLs, toAdvertise),
		checkURLs("initial-advertise-peer-urls", c.AdvertisePeerURLs, toAdvertise),
		checkOptionalURLs("listen-metrics-urls", c.ListenMetricsURLs, toListen),
		c.checkLimits(), c.checkInitialCluster(), c.checkDiscovery(), c.checkJoining(),
		checkOptionalURLs("listen-client-http-urls", c.ListenClientHTTPURLs, toListen),
		c.checkHTTP(), c.checkConsole(), c.checkTLS(), c.checkClientRestrictions(),
		c.checkBackups(), c.checkRestoreIfEmpty(), c.checkWebhook(), retentionErr,
		checkChoice("grpc-server", cmp.Or(c.GRPCServer, GRPCWire), GRPCWire, GRPCClassic),
		holdErr,
		checkChoice("metrics", c.Metrics, "basic", "extensive"),
	)
}

// checkChoice returns an error unless a flag has one of two values.
func checkChoice(flag, value, first, second string) error {
	if value != first && value != second {
		return fmt.Errorf("--%s is %q, want %s or %s", flag, value, first, second)
	}
	return nil
}

// checkLimits checks times and sizes. Errors that etcd has, too, have its words.
func (c *Config) checkLimits() error {
	switch {
	case c.Heartbeat <= 0:
		return fmt.Errorf("--heartbeat-interval must be >0 (set to %dms)", c.Heartbeat.Milliseconds())
	case c.Election <= 0:
		return fmt.Errorf("--election-timeout must be >0 (set to %dms)", c.Election.Milliseconds())
	case c.Election < 5*c.Heartbeat:
		return fmt.Errorf("--election-timeout[%vms] should be at least as 5 times as --heartbeat-interval[%vms]",
			c.Election.Milliseconds(), c.Heartbeat.Milliseconds())
	case c.Election > 50*time.Second:
		return fmt.Errorf("--election-timeout[%vms] is too long, and should be set less than 50000ms", c.Election.Milliseconds())
	case c.MaxLogBytes < minLogBytes:
		return fmt.Errorf("--max-log-bytes is %d, want at least %d", c.MaxLogBytes, int64(minLogBytes))
	case c.MaxTxnOps <= 0 || c.MaxRequestBytes <= 0:
		return errors.New("--max-txn-ops and --max-request-bytes must be above 0")
	case c.MaxRequestBytes > LargestRequest:
		return fmt.Errorf("--max-request-bytes is %d, want at most %d: a request must fit into one log entry",
			c.MaxRequestBytes, LargestRequest)
	case min(c.KeepaliveMinTime, c.KeepaliveInterval, c.KeepaliveTimeout, c.ProgressEvery) < 0:
		return errors.New("--grpc-keepalive-… and --watch-progress-notify-interval must not be negative")
	}
	return nil
}

func (c *Config) checkInitialCluster() error {
	if s := c.InitialClusterState; s != "new" && s != "existing" {
		return fmt.Errorf("unexpected clusterState %q: --initial-cluster-state is new or existing", s)
	}
	_, err := parseInitialCluster(c.InitialCluster)
	return err
}

// parseInitialCluster reads --initial-cluster. A member can stand there with several URLs.
func parseInitialCluster(s string) ([]cluster.Founder, error) {
	if s == "" {
		return nil, nil
	}
	var out []cluster.Founder
	for _, part := range strings.Split(s, ",") {
		name, u, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok || name == "" || u == "" {
			return nil, fmt.Errorf("--initial-cluster has %q, want name=url", part)
		}
		i := slices.IndexFunc(out, func(f cluster.Founder) bool { return f.Name == name })
		if i < 0 {
			out = append(out, cluster.Founder{Name: name})
			i = len(out) - 1
		}
		out[i].URLs = append(out[i].URLs, u)
	}
	return out, nil
}

// checkDiscovery returns an error, in etcd's words, if more than one of etcd's ways to name the members
// is given.
func (c *Config) checkDiscovery() error {
	ways := 0
	for _, given := range []bool{c.InitialCluster != "", c.SRVDomain != "", len(c.DiscoveryEndpoints) > 0} {
		if given {
			ways++
		}
	}
	switch {
	case ways > 1:
		return errors.New(`multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery-endpoints" or "discovery-srv"`)
	case (c.DiscoveryToken != "") != (len(c.DiscoveryEndpoints) > 0):
		return errors.New("both --discovery-token and --discovery-endpoints must be set")
	}
	return nil
}

// checkJoining returns an error if the settings name more than one way into a cluster, or have a value
// that is not valid for it.
func (c *Config) checkJoining() error {
	var ways []string
	if members, _ := parseInitialCluster(c.InitialCluster); len(members) > 1 || c.InitialClusterState == "existing" {
		ways = append(ways, "--initial-cluster")
	}
	if c.SRVDomain != "" {
		ways = append(ways, "--discovery-srv")
	}
	if c.BootstrapExpect > 1 {
		ways = append(ways, "--bootstrap-expect")
	} else if len(c.Join) > 0 {
		ways = append(ways, "--join")
	}
	if c.Discover && c.BootstrapExpect <= 1 {
		ways = append(ways, "--discover")
	}
	switch {
	case len(ways) > 1 && !slices.Equal(ways, []string{"--join", "--discover"}):
		return fmt.Errorf("%s are different ways to join or start a cluster; use only one", strings.Join(ways, " and "))
	case c.BootstrapExpect < 0 || c.BootstrapExpect > maxExpect:
		return fmt.Errorf("--bootstrap-expect is %d, want a number of members up to %d", c.BootstrapExpect, maxExpect)
	case c.MaxLearners < 0:
		return errors.New("--max-learners must not be negative")
	case c.ClusterName != "" && snapshot.CheckName(c.ClusterName) != nil:
		return fmt.Errorf("--cluster-name is %q, want a word of a-z, A-Z, 0-9 and ._-, such as shop-12", c.ClusterName)
	case c.Token != "" && c.TokenFile != "":
		return errors.New("--token and --token-file are both given; give one")
	}
	_, witnessErr := c.ParseWitnessAddress()
	_, interfaceErr := localnet.ParseLimit(c.PeerInterfaces)
	return cmp.Or(witnessErr, interfaceErr, checkGossipHosts("gossip-address", []string{c.GossipAddress}))
}

// checkGossipHosts returns an error if an address is neither host nor host:port. Gossip would look it up
// as the name of a host.
func checkGossipHosts(flag string, addresses []string) error {
	for _, a := range addresses {
		if scheme, _, ok := strings.Cut(a, "://"); ok {
			return fmt.Errorf("--%s has %q, want host or host:port: leave out %s://", flag, a, scheme)
		}
		if strings.Contains(a, "/") {
			return fmt.Errorf("--%s has %q, want host or host:port, without a path", flag, a)
		}
		if _, port, err := net.SplitHostPort(a); err == nil {
			if _, err := strconv.ParseUint(port, 10, 16); err != nil {
				return fmt.Errorf("--%s has %q, want host or host:port: %q is not a port", flag, a, port)
			}
		}
		if strings.ContainsFunc(a, unicode.IsSpace) {
			return fmt.Errorf("--%s has %q, want host or host:port; separate several addresses with commas", flag, a)
		}
	}
	return nil
}

// checkHTTP checks the settings of clients' HTTP.
func (c *Config) checkHTTP() error {
	for _, u := range c.ListenClientHTTPURLs {
		if slices.ContainsFunc(c.ListenClientURLs, func(other string) bool { return sameAddress(u, other) }) {
			return fmt.Errorf("cannot bind both --listen-client-urls and --listen-client-http-urls on the same url %s; give HTTP a port of its own", u)
		}
	}
	if slices.Equal(c.CORS, []string{"*"}) {
		return nil
	}
	for _, origin := range c.CORS {
		err := checkURL(origin, toAdvertise)
		if err == nil && strings.HasSuffix(origin, "/") { // browsers send origins without it
			err = fmt.Errorf("%q: URL must not contain a path", origin)
		}
		if err != nil {
			return fmt.Errorf("--cors: %w; write origins as http://host:port, or *", err)
		}
	}
	return nil
}

// sameAddress reports whether a member would listen at the same place for two valid URLs.
func sameAddress(a, b string) bool {
	u, errA := url.Parse(a)
	v, errB := url.Parse(b)
	return errA == nil && errB == nil && clientport.IsSocket(u) == clientport.IsSocket(v) && u.Host == v.Host && u.Path == v.Path
}

// checkTLS returns an error if settings of TLS contradict each other, or one is missing. The files are
// read when the member starts.
func (c *Config) checkTLS() error {
	if _, err := c.TLSLimits(); err != nil {
		return err
	}
	for _, pair := range []struct{ cert, certFile, key, keyFile string }{
		{"cert-file", c.ClientTLS.Cert, "key-file", c.ClientTLS.Key},
		{"peer-cert-file", c.PeerTLS.Cert, "peer-key-file", c.PeerTLS.Key},
		{"peer-client-cert-file", c.PeerTLS.CallerCert, "peer-client-key-file", c.PeerTLS.CallerKey},
	} {
		if (pair.certFile == "") != (pair.keyFile == "") {
			return fmt.Errorf("--%s and --%s must both be present: got %q and %q", pair.cert, pair.key, pair.certFile, pair.keyFile)
		}
	}
	switch {
	case len(c.ClientTLS.AllowedCNs) > 0 && len(c.ClientTLS.AllowedHostnames) > 0:
		return errors.New("--client-cert-allowed-cn and --client-cert-allowed-hostname are both given; give one")
	case len(c.PeerTLS.AllowedCNs) > 0 && len(c.PeerTLS.AllowedHostnames) > 0:
		return errors.New("--peer-cert-allowed-cn and --peer-cert-allowed-hostname are both given; give one")
	case c.PeerTLS.CallerCert != "" && c.PeerTLS.Cert == "":
		return errors.New("--peer-client-cert-file is only for outgoing connections: also set --peer-cert-file, " +
			"or use only --peer-cert-file")
	case c.ClientTLS.Cert != "" || c.AutoTLS:
		return nil
	}
	if u := clientport.FirstTLS(slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs)); u != "" {
		return fmt.Errorf("TLS key/cert (--cert-file, "+
			"--key-file) must be provided for client url %s with HTTPS scheme; or use --auto-tls", u)
	}
	if u := clientport.FirstTLS(c.ListenMetricsURLs); u != "" {
		return fmt.Errorf("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url %s; "+
			"or use --auto-tls", u)
	}
	return nil
}

// checkClientRestrictions returns an error if the settings restrict client certificates, but no client would be asked
// for one. etcd starts then, and admits everyone.
func (c *Config) checkClientRestrictions() error {
	var given []string
	for _, f := range c.Flags() {
		isForClients := strings.HasPrefix(f.Name, "client-") || f.Name == "trusted-ca-file"
		if isForClients && f.Is(Restricts) && f.Text() != DefaultFlags().Find(f.Name).Text() {
			given = append(given, f.Name)
		}
	}
	open := c.OpenClientURLs()
	if len(given) == 0 || len(open) == 0 {
		return nil
	}

	wantsCert := c.ClientTLS.ClientAuth || c.ClientTLS.TrustedCA != ""
	var cause string
	switch {
	case clientport.FirstTLS(c.ClientURLs()) == "":
		cause = open[0] + " has no TLS: write https in the client URLs"
		if !wantsCert {
			cause += ", and add --client-cert-auth"
		}
		if c.ClientTLS.Cert == "" && !c.AutoTLS {
			cause += ". TLS needs --auto-tls, or --cert-file and --key-file"
		}
	case !wantsCert:
		cause = "clients need no certificate: add --client-cert-auth"
	default:
		return nil
	}
	return fmt.Errorf("--%s would keep nobody out, since %s. To admit everyone, remove such settings; "+
		"install.sh and limpet config set take --unset %s",
		strings.Join(given, " and --"), cause, strings.Join(given, " --unset "))
}

// TLSLimits returns the allowed versions and cipher suites.
func (c *Config) TLSLimits() (certs.Limits, error) {
	l, err := certs.ParseLimits(c.TLSMinVersion, c.TLSMaxVersion, c.CipherSuites)
	if err != nil {
		return l, fmt.Errorf("%w; see --tls-min-version, --tls-max-version and --cipher-suites", err)
	}
	return l, nil
}

func (s Snapshots) check() error {
	if err := checkChoice("snapshot-format", cmp.Or(s.Format, limpetFormat), limpetFormat, EtcdFormat); err != nil {
		return err
	}
	if err := place.CheckPath(s.Dir); err != nil {
		return fmt.Errorf("--snapshot-dir: %w", err)
	}
	schedule, err := snapshot.ParseSchedule(s.Schedule)
	if err != nil || schedule == nil {
		return err
	}
	if s.Retention < 1 {
		return fmt.Errorf("--snapshot-retention is %d, want 1 or more; --snapshot-schedule off takes no snapshots", s.Retention)
	}
	if err := snapshot.CheckName(s.Name); err != nil {
		return fmt.Errorf("--snapshot-name: %w", err)
	}
	return s.S3.Check()
}

// urlPurpose is what a URL is for.
type urlPurpose int

const (
	toListen         urlPurpose = iota // on which the member listens for clients
	toListenForPeers                   // on which it listens for other members
	toAdvertise                        // which it tells others
)

// checkURLs returns an error that names the flag if a URL is not valid for its purpose, or there is none.
func checkURLs(flag string, urls []string, purpose urlPurpose) error {
	if len(urls) == 0 {
		return fmt.Errorf("--%s is empty; give a URL such as http://localhost:2379", flag)
	}
	return checkOptionalURLs(flag, urls, purpose)
}

// checkOptionalURLs is checkURLs for a flag that may be empty.
func checkOptionalURLs(flag string, urls []string, purpose urlPurpose) error {
	for _, s := range urls {
		if err := checkURL(s, purpose); err != nil {
			return fmt.Errorf("--%s: %w", flag, err)
		}
	}
	return nil
}

func checkURL(s string, purpose urlPurpose) error {
	u, err := url.Parse(s)
	if err != nil {
		return fmt.Errorf("%q is not a URL: %w", s, err)
	}
	switch {
	case u.Scheme == "unixs" && purpose == toListenForPeers:
		return fmt.Errorf("%q: write unix; members that have a token use TLS on a Unix socket automatically", s)
	case clientport.IsSocket(u) && clientport.SocketPath(u) == "":
		return fmt.Errorf("%q names no file; write unix:///run/limpet.sock", s)
	case clientport.IsSocket(u):
		return nil
	case u.Scheme != "http" && u.Scheme != "https":
		return fmt.Errorf("%q: URL scheme must be http, https, unix, or unixs", s)
	}
	if u.Path != "" && u.Path != "/" {
		return fmt.Errorf("%q: URL must not contain a path", s)
	}
	host, port, err := net.SplitHostPort(u.Host)
	if err != nil || port == "" {
		return fmt.Errorf("%q: URL address must have the form host:port", s)
	}
	if purpose != toAdvertise && host != "localhost" && host != "" && net.ParseIP(host) == nil {
		return fmt.Errorf("expected IP in URL for binding (%s); localhost, 0.0.0.0 and [::] also work", s)
	}
	return nil
}

// checkConsole returns an error if a name for the console could never match, or its address is invalid.
func (c *Config) checkConsole() error {
	for _, name := range c.UIHosts {
		if strings.ContainsAny(name, "/*") {
			return fmt.Errorf("--ui-hosts has %q, want names such as board1.example, without a scheme and without *", name)
		}
	}
	switch text := c.ConsoleURL(); {
	case text == "":
		return nil
	case !c.UI:
		return errors.New("--ui-address and --ui=false are both given; give one")
	case !strings.HasPrefix(text, "http") || checkURL(text, toListen) != nil:
		return fmt.Errorf("--ui-address is %q, want a port such as :2384, or an IP address with a port", c.UIAddress)
	}
	return nil
}

// ConsoleURL returns --ui-address as a URL; empty if it is not given.
func (c *Config) ConsoleURL() string {
	if c.UIAddress == "" || strings.Contains(c.UIAddress, "://") {
		return strings.TrimSuffix(c.UIAddress, "/")
	}
	return "https://" + c.UIAddress
}

// holdAuto is the default of --hold-renewals.
const holdAuto = "auto"

// ParseHold returns how long this member asks the leader to hold renewals; cluster.AnyHold for auto.
func (c *Config) ParseHold() (time.Duration, error) {
	switch c.HoldRenewals {
	case holdAuto, "":
		return cluster.AnyHold, nil
	case "off":
		return 0, nil
	}
	hold, err := time.ParseDuration(c.HoldRenewals)
	if err != nil || hold < 0 || hold > kubelease.MaxHold {
		return 0, fmt.Errorf("--hold-renewals is %q, want auto, off or a duration up to %v",
			c.HoldRenewals, kubelease.MaxHold)
	}
	return hold, nil
}

// CheckNotifyURL returns an error unless url can be that of --notify-url. The error does not quote it.
func CheckNotifyURL(url string) error {
	if err := CheckWebhookURL(url); err != nil {
		return fmt.Errorf("--notify-url: %w", err)
	}
	return nil
}

func (c *Config) checkWebhook() error {
	switch {
	case c.NotifyURL != "" && c.NotifyURLFile != "":
		return errors.New("--notify-url and --notify-url-file are both given; give one")
	case strings.Contains(c.NotifyURLFile, ":/"):
		return errors.New("--notify-url-file needs the name of a file; give the URL itself in LIMPET_NOTIFY_URL")
	case c.NotifyURL != "":
		return CheckNotifyURL(c.NotifyURL)
	}
	return nil
}

// CheckWebhookURL returns an error unless a message can be posted to address. Unlike the errors of net/url, it does
// not quote the address.
func CheckWebhookURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return errors.New("the URL must look like https://ntfy.sh/TOPIC or https://USER:PASSWORD@HOST/PATH, " +
			"with special characters written as %XX")
	}
	return nil
}
