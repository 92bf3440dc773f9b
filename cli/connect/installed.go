package connect

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"limpet/cli/serverflags"
	"limpet/internal/textfile"
	"limpet/server/settings"
	"limpet/server/sharedbackup"
)

// InstalledConfigFile is the file where install.sh writes the settings of the member that it installs.
var InstalledConfigFile = "/etc/limpet/config.yaml"

// InstalledMember is the member that install.sh has installed on this machine, as its configuration file
// describes it. Commands use it unless a flag or variable names another one.
type InstalledMember struct {
	file         string // the configuration file
	Config       settings.Config
	Endpoint     string // a client URL that works on this machine
	httpEndpoint string // the URL for HTTP, if endpoint serves only gRPC
	// Files of a client's certificate (etcd's client-cert-file). May be empty.
	clientCert, clientKey string
}

// FindInstalledMember returns the installed member, or nil if there is none or if its configuration cannot be
// read. If LIMPET_CONFIG_FILE names another file, that must be readable.
func FindInstalledMember() (*InstalledMember, error) {
	named := os.Getenv("LIMPET_CONFIG_FILE")
	file := cmp.Or(named, InstalledConfigFile)
	if named == "" && unix.Access(file, unix.R_OK) != nil {
		return nil, nil
	}
	m, err := readInstalledMember(file)
	if err != nil && named == "" { // the member may run all the same, where commands without flags look by default
		_, _ = fmt.Fprintf(os.Stderr, "limpet: the configuration of this machine's member cannot be read: %v\n", err)
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("the configuration of this machine's member cannot be read: %w; name a member with --endpoints or --data-dir", err)
	}
	return m, nil
}

// InstalledClient returns a client for the member with this configuration file, with that member's Credentials.
func InstalledClient(file string, timeout time.Duration) (*clientv3.Client, error) {
	m, err := readInstalledMember(file)
	if err != nil {
		return nil, err
	}

	mc := &Client{Timeout: timeout, listening: map[string]bool{}}
	if err := mc.useMember(m); err != nil {
		return nil, err
	}
	return mc.EtcdClient(mc.Endpoints...)
}

func readInstalledMember(file string) (*InstalledMember, error) {
	c, cfg, err := serverflags.ReadFile(file)
	if err != nil {
		return nil, err
	}

	m := &InstalledMember{
		file: file, Config: cfg, clientCert: c.String("client-cert-file"), clientKey: c.String("client-key-file"),
	}
	m.Config.DataDir = cmp.Or(m.Config.DataDir, "/var/lib/limpet")
	sharedbackup.Apply(&m.Config, m.file)
	m.Endpoint = m.localURL(cfg.ListenClientURLs)
	m.httpEndpoint = m.localURL(cfg.ListenClientHTTPURLs)
	return m, nil
}

// Remedy returns what to do if the member does not listen.
func (m *InstalledMember) Remedy() string {
	return "start the service of this machine's member (" + m.file + "), or name another address with --endpoints"
}

// localURL returns the listener that is easiest to use from this machine, or "" if there is none.
func (m *InstalledMember) localURL(listens []string) string {
	for _, scheme := range []string{"http", "unix", "https", "unixs"} {
		for _, text := range listens {
			u, err := url.Parse(text)
			if err != nil || u.Scheme != scheme {
				continue
			}
			if strings.HasPrefix(scheme, "unix") {
				return text
			}
			return scheme + "://" + net.JoinHostPort(m.localHost(u), u.Port())
		}
	}
	return ""
}

// localHost returns a host name or address at which u can be reached from this machine. With TLS, it is one
// that the certificate has.
func (m *InstalledMember) localHost(u *url.URL) string {
	host := u.Hostname()
	ip := net.ParseIP(host)
	if ip != nil && !ip.IsUnspecified() {
		return host
	}
	names := []string{"127.0.0.1", "localhost", "::1"} // a machine may have no /etc/hosts
	if host != "localhost" {
		for _, text := range m.Config.AdvertiseClientURLs {
			if a, err := url.Parse(text); err == nil && a.Port() == u.Port() {
				names = append(names, a.Hostname())
			}
		}
	}
	if leaf := firstCertificate(m.Config.ClientTLS.Cert); leaf != nil && u.Scheme == "https" {
		for _, name := range names {
			if leaf.VerifyHostname(name) == nil {
				return name
			}
		}
	}
	return names[0]
}

func firstCertificate(file string) *x509.Certificate {
	data, _ := os.ReadFile(file) // fails if the name is empty
	return settings.FirstCertificate(data)
}

// UsesTLS reports whether the scheme of an endpoint stands for TLS.
func UsesTLS(endpoint string) bool {
	return strings.HasPrefix(endpoint, "https:") || strings.HasPrefix(endpoint, "unixs:")
}

// Credentials has what a client needs for TLS, in PEM. cert and key may be empty.
type Credentials struct{ CA, Cert, Key []byte }

// Credentials returns the credentials for the member. They come from its token or from its own files, which
// only root and the service's user can read.
func (m *InstalledMember) Credentials() (Credentials, error) {
	own := m.Config.ClientTLS
	if own.Cert == "" {
		p, err := tokenCredentials(m.Config.DataDir)
		if errors.Is(err, os.ErrPermission) {
			err = fmt.Errorf("this machine's member uses TLS, and this user cannot get a certificate from %s (%w): "+
				"run the command with sudo, or give --cacert, --cert and --key; "+
				"see limpet help security/connect-a-program", m.Config.DataDir, os.ErrPermission)
		}
		return p, err
	}
	var p Credentials
	// The member's own certificate is trusted, too, since the file belongs to this very member.
	for _, file := range []string{own.Cert, own.TrustedCA} {
		if file == "" {
			continue
		}
		data, err := textfile.Read(file)
		if err != nil {
			return p, fmt.Errorf("read the certificates of this machine's member: %w; give --cacert", err)
		}
		p.CA = append(append(p.CA, data...), '\n')
	}
	cert, key := m.clientCert, m.clientKey
	if leaf := firstCertificate(own.Cert); cert == "" && leaf != nil && slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth) {
		cert, key = own.Cert, own.Key
	}
	if cert == "" || !own.ClientAuth && own.TrustedCA == "" {
		return p, nil
	}
	var err error
	if p.Cert, err = textfile.Read(cert); err == nil {
		p.Key, err = textfile.Read(key)
	}
	if err != nil {
		return p, fmt.Errorf("read the client certificate for this machine's member: %w; run the command as root, or give --cert and --key", err)
	}
	return p, nil
}

// TLSConfig returns the TLS settings of a client. If system is set, it also trusts the system's authorities.
func (p Credentials) TLSConfig(system bool) (*tls.Config, error) {
	cfg := &tls.Config{RootCAs: x509.NewCertPool()}
	if system {
		if pool, err := x509.SystemCertPool(); err == nil {
			cfg.RootCAs = pool
		}
	}
	cfg.RootCAs.AppendCertsFromPEM(p.CA)
	if len(p.Cert) == 0 {
		return cfg, nil
	}
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	cfg.Certificates = []tls.Certificate{pair}
	return cfg, err
}

// DataDirFlag returns the flag for the data directory of a member on this machine.
func DataDirFlag() cli.Flag {
	return &cli.StringFlag{Name: "data-dir", Usage: "data directory; an installed member's replaces the default",
		Value: settings.DefaultConfig().Name + ".limpet", EnvVars: serverflags.EnvVars("data-dir")}
}
