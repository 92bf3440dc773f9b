package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"limpet/api/ops"
	"limpet/certs/pemfile"
	"limpet/cli/cmdline"
	"limpet/cluster/report"
	"limpet/server/datadir"
)

// operatorName is the common name in certificates that are made from the token. Their owner may do everything.
const operatorName = "root"

// ErrNeedsLogin means that a member hands out its report only to a user.
var ErrNeedsLogin = errors.New("if authentication is enabled, give --user USER:PASSWORD, or set LIMPET_USER")

// ErrNoReport means that a server does not know the path of the report, as etcd does not.
var ErrNoReport = errors.New("404 Not Found")

// maxRefusalBytes bounds the reason that is read from a refusal.
const maxRefusalBytes = 512

// Client connects a command with members.
type Client struct {
	Endpoints      []string
	httpEndpoint   string          // the URL for HTTP, if the only endpoint serves only gRPC
	TLS            *tls.Config     // nil: no flag is about TLS
	installedTLS   *tls.Config     // used for https endpoints if tls is nil; also trusts the installed member's authority; may be nil
	User, password string          // user is empty: no login
	Timeout        time.Duration   // for one answer
	Remedy         string          // what to do if nothing listens at an endpoint
	listening      map[string]bool // endpoints that have accepted a connection
}

// ClientFlags returns etcdctl's flags for connections, and --data-dir, which replaces the files of
// certificates.
func ClientFlags(timeout time.Duration) []cli.Flag {
	ctl := func(name string) []string {
		n := strings.ToUpper(name)
		return []string{"LIMPET_" + n, "ETCDCTL_" + n}
	}
	return []cli.Flag{
		&cli.StringFlag{Name: "endpoints", Value: "127.0.0.1:2379", EnvVars: ctl("endpoints"),
			Usage: "comma-separated client URLs; an installed member's replaces the default"},
		&cli.StringFlag{Name: "cacert", Usage: "PEM file with the CA certificates that verify the members",
			EnvVars: ctl("cacert")},
		&cli.StringFlag{Name: "cert", Usage: "PEM file with the client certificate", EnvVars: ctl("cert")},
		&cli.StringFlag{Name: "key", Usage: "key of --cert", EnvVars: ctl("key")},
		&cli.StringFlag{Name: "user", EnvVars: ctl("user"),
			Usage: "USER:PASSWORD; the variable LIMPET_USER is safer, since other users cannot see its value"},
		&cli.StringFlag{Name: "data-dir", Usage: "use the member in this directory, and certificates from its token"},
		&cli.DurationFlag{Name: "timeout", Usage: "how long to wait for an answer", Value: timeout},
	}
}

// RemoteFlags returns the flags for a server that is not limpet. endpoints is the name of the flag for its
// URLs, prefix begins the names of the others.
func RemoteFlags(endpoints, prefix, usage string) []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: endpoints, Usage: usage},
		&cli.StringFlag{Name: prefix + "cacert", Usage: "PEM file with the CA certificates that verify that server"},
		&cli.StringFlag{Name: prefix + "cert", Usage: "PEM file with the client certificate for that server"},
		&cli.StringFlag{Name: prefix + "key", Usage: "key of --" + prefix + "cert"},
		&cli.StringFlag{Name: prefix + "user", Usage: "USER:PASSWORD for that server",
			EnvVars: []string{"LIMPET_" + strings.ToUpper(strings.ReplaceAll(prefix, "-", "_")) + "USER"}},
	}
}

// NewRemoteClient returns the client for one server, from the flag named endpoints and those whose names begin
// with prefix.
func NewRemoteClient(c *cli.Context, endpoints, prefix string) (*Client, error) {
	mc := &Client{
		Endpoints: cmdline.SplitList(c.String(endpoints)), Timeout: c.Duration("timeout"), listening: map[string]bool{},
		Remedy: "start the server there, or name another address with --" + endpoints,
	}
	ca, cert, key := c.String(prefix+"cacert"), c.String(prefix+"cert"), c.String(prefix+"key")
	if len(mc.Endpoints) == 0 {
		return nil, fmt.Errorf("--%s is empty; give a client URL such as https://127.0.0.1:2379", endpoints)
	}
	for i, ep := range mc.Endpoints {
		mc.Endpoints[i] = WithDefaultPort(ep, ca+cert != "")
	}
	if mc.Timeout <= 0 {
		return nil, cmdline.InvalidValue("timeout", mc.Timeout.String(), "a duration such as 5s")
	}
	if (cert == "") != (key == "") {
		return nil, fmt.Errorf("--%[1]scert and --%[1]skey must be given together", prefix)
	}
	if user := c.String(prefix + "user"); user != "" {
		var ok bool
		if mc.User, mc.password, ok = strings.Cut(user, ":"); !ok || mc.User == "" {
			return nil, fmt.Errorf("--%suser expects USER:PASSWORD", prefix)
		}
	}
	if ca+cert == "" {
		return mc, nil
	}
	cas, err := pemfile.ReadCAs(ca, slog.Default())
	if err != nil {
		return nil, fmt.Errorf("--%scacert: %w", prefix, err)
	}
	mc.TLS = &tls.Config{RootCAs: cas.Pool}
	if cert != "" {
		pair, err := pemfile.ReadPair(cert, key, slog.Default())
		if err != nil {
			return nil, fmt.Errorf("--%[1]scert and --%[1]skey: %[2]w", prefix, err)
		}
		mc.TLS.Certificates = []tls.Certificate{*pair}
	}
	return mc, nil
}

func tokenCredentials(dir string) (p Credentials, err error) {
	token, err := datadir.StoredAuthority(dir)
	if err != nil {
		return p, err
	}
	if p.CA, err = token.Issuer(false).CAPEM(); err != nil {
		return p, err
	}
	p.Cert, p.Key, err = token.Issuer(false).IssueClient(operatorName, nil)
	return p, err
}

// tlsConfig returns the TLS settings for an endpoint, or nil if it uses none. An endpoint without a scheme uses
// TLS if there are flags about it.
func (mc *Client) tlsConfig(endpoint string) *tls.Config {
	switch scheme, _, found := strings.Cut(endpoint, ":"); {
	case found && (scheme == "http" || scheme == "unix"):
		return nil
	case mc.TLS == nil && (scheme == "https" || scheme == "unixs"):
		return cmp.Or(mc.installedTLS, new(tls.Config))
	}
	return mc.TLS
}

// EtcdClient returns a client for etcd's protocol. It returns an error if nothing listens at any of the
// endpoints.
func (mc *Client) EtcdClient(endpoints ...string) (*clientv3.Client, error) {
	if err := mc.CheckListening(endpoints...); err != nil {
		return nil, err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: mc.tlsConfig(endpoints[0]), Username: mc.User, Password: mc.password, Logger: zap.NewNop(),
		DialTimeout: mc.Timeout, DialKeepAliveTime: pingInterval, DialKeepAliveTimeout: mc.Timeout,
	})
	if errors.Is(err, context.DeadlineExceeded) { // of the login
		err = explainProxy(endpoints[0], err)
	}
	return client, err
}

// LogIn logs the user in at an endpoint, and adds the token to r, a request over HTTP.
func (mc *Client) LogIn(ctx context.Context, endpoint string, r *http.Request) error {
	if mc.User == "" {
		return nil
	}
	plain := Client{TLS: mc.TLS, installedTLS: mc.installedTLS, Timeout: mc.Timeout, listening: mc.listening, Remedy: mc.Remedy}
	client, err := plain.EtcdClient(endpoint)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	resp, err := client.Authenticate(ctx, mc.User, mc.password)
	if errors.Is(err, rpctypes.ErrAuthNotEnabled) {
		return nil
	}
	if err != nil && ctx.Err() != nil {
		return explainProxy(endpoint, context.Cause(ctx))
	}
	if err == nil {
		r.Header.Set("Authorization", resp.Token)
	}
	return err
}

// HTTPRequest returns a GET request for path at an endpoint, and a client to send it.
func (mc *Client) HTTPRequest(ctx context.Context, endpoint, path string) (*http.Client, *http.Request, error) {
	endpoint = cmp.Or(mc.httpEndpoint, endpoint)
	if err := mc.CheckListening(endpoint); err != nil {
		return nil, nil, err
	}
	transport := &http.Transport{TLSClientConfig: mc.tlsConfig(endpoint), DisableKeepAlives: true}
	scheme := "http"
	if transport.TLSClientConfig != nil {
		scheme = "https"
	}
	target := endpoint
	switch u, err := url.Parse(endpoint); {
	case err == nil && strings.HasPrefix(u.Scheme, "unix"):
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", u.Host+u.Path)
		}
		target = scheme + "://localhost"
	case !strings.Contains(endpoint, "://"):
		target = scheme + "://" + endpoint
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(target, "/")+path, nil)
	return &http.Client{Transport: transport}, req, err
}

// explainTimeout is how long explain may look for the reason.
const explainTimeout = time.Second

// Explain adds what to do about an error, if that is known. After a timeout it sends a request over HTTP to
// learn the reason, because etcd's client does not return it.
func (mc *Client) Explain(endpoint string, err error) error {
	if errors.Is(rpctypes.Error(err), rpctypes.ErrUserEmpty) {
		return fmt.Errorf("%w: authentication is enabled; give --user USER:PASSWORD, or set LIMPET_USER", err)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout)
	defer cancel()
	report, why := fetchReportFrom(ctx, mc, http.MethodGet, endpoint)
	if why == nil && report.Leader == "" {
		return fmt.Errorf("%w: the cluster has no leader; see limpet status", err)
	}
	if why == nil || ctx.Err() != nil {
		return explainProxy(endpoint, err)
	}
	if errors.Is(why, io.EOF) && mc.tlsConfig(endpoint) == nil {
		return fmt.Errorf("%w; it may accept only TLS: write https://", ExplainHTTPError(why))
	}
	return ExplainHTTPError(why)
}

// ExplainHTTPError returns the reason why a request over HTTP failed, without the URL, and what to do about it
// if that is known.
func ExplainHTTPError(why error) error {
	if get, ok := errors.AsType[*url.Error](why); ok {
		why = get.Err // removes the URL
	}
	var op *net.OpError
	isAlert := errors.As(why, &op) && op.Op == "remote error"
	if isAlert || errors.As(why, new(*tls.CertificateVerificationError)) {
		return fmt.Errorf("%w; give --cacert, --cert and --key, or a member's --data-dir", why)
	}
	return why
}

// FetchReport returns the report of the first endpoint that answers.
func FetchReport(ctx context.Context, mc *Client) (*report.Report, error) {
	var errs []error
	for _, ep := range mc.Endpoints {
		r, err := fetchReportFrom(ctx, mc, http.MethodGet, ep)
		if err == nil {
			return r, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// TestWrite is admin.Admin.TestWrite at the first endpoint.
func (mc *Client) TestWrite(ctx context.Context) (*report.Report, error) {
	return fetchReportFrom(ctx, mc, http.MethodPost, mc.Endpoints[0])
}

func fetchReportFrom(ctx context.Context, mc *Client, method, endpoint string) (*report.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, mc.Timeout)
	defer cancel()
	client, req, err := mc.HTTPRequest(ctx, endpoint, ops.ReportPath)
	if err != nil {
		return nil, err
	}
	req.Method = method
	if err := mc.LogIn(ctx, endpoint, req); err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusForbidden && mc.User == "" {
		return nil, fmt.Errorf("%s: %s: %w", endpoint, resp.Status, ErrNeedsLogin)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %w", endpoint, refusalError(resp))
	}
	r := new(report.Report)
	return r, json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(r)
}

// refusalError returns the status of a response, with the reason if a member has given one.
func refusalError(resp *http.Response) error {
	if resp.StatusCode == http.StatusNotFound {
		return ErrNoReport
	}

	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusalBytes)) // the status is enough
	line, _, _ := strings.Cut(string(body), "\n")
	if reason, ok := strings.CutPrefix(line, "limpet: "); ok {
		return fmt.Errorf("%s: %s", resp.Status, reason)
	}
	return errors.New(resp.Status)
}
