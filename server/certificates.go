package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"limpet/certs"
	"limpet/server/clientport"
	"limpet/trust"
)

// clientURLs returns all URLs on which the member listens for clients and for metrics.
func (c *Config) clientURLs() []string {
	return slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenMetricsURLs)
}

// openClientCerts returns the certificates for clients; nil if no URL needs them.
func (c *startConfig) openClientCerts(log *slog.Logger) (*certs.Guard, error) {
	if clientport.FirstTLS(c.clientURLs()) == "" {
		return nil, nil
	}
	limits, _ := c.tlsLimits() // Config.check returns the error
	cfg := certs.Config{
		Files: c.ClientTLS.Files, Limits: limits, ClientAuth: c.ClientTLS.ClientAuth,
		AllowedCNs: c.ClientTLS.AllowedCNs, AllowedHostnames: c.ClientTLS.AllowedHostnames,
		Logger: log,
	}
	if c.ClientTLS.Cert == "" {
		cfg.Issued, cfg.Authority = c.issuedCert(), c.clientCAs
	}
	g, err := certs.Open(cfg)
	if err != nil {
		return nil, fmt.Errorf("TLS for clients: %w", err)
	}
	return g, nil
}

// issuedCert returns the source of the certificates of --auto-tls.
func (c *startConfig) issuedCert() func(net.Addr, bool) (*tls.Certificate, error) {
	others := &certIssuer{ring: c.authority, names: c.serverNames()}
	browsers := &certIssuer{ring: c.authority, names: others.names, browser: true}
	return func(local net.Addr, browser bool) (*tls.Certificate, error) {
		if browser {
			return browsers.certificate(local)
		}
		return others.certificate(local)
	}
}

// clientCAs returns the authorities whose client certificates are accepted with --auto-tls.
func (c *startConfig) clientCAs(browser bool) *x509.CertPool {
	if browser {
		return c.authority.BrowserCAs()
	}
	return c.authority.CAs()
}

// serverNames returns the names and addresses by which clients may reach this member. certIssuer adds those of
// the network interfaces.
func (c *Config) serverNames() []string {
	names := []string{"localhost", "127.0.0.1", "::1"}
	if host, err := os.Hostname(); err == nil {
		short, _, _ := strings.Cut(host, ".") // mDNS announces only this part
		names = append(names, host, short+".local")
	}
	for _, s := range slices.Concat(c.clientURLs(), c.AdvertiseClientURLs) {
		u, err := url.Parse(s)
		switch {
		case err != nil:
			continue
		case clientport.IsSocket(u):
			names = append(names, path.Base(clientport.SocketPath(u))) // which etcd's client expects
			continue
		case u.Hostname() == "":
			continue
		}
		if ip := net.ParseIP(u.Hostname()); ip == nil || !ip.IsUnspecified() {
			names = append(names, u.Hostname())
		}
	}
	return names
}

// openPeerCerts returns the certificates for other members that an operator has given; nil if members speak
// without TLS, or with certificates that come from the token.
func (c *startConfig) openPeerCerts(log *slog.Logger) (*certs.Guard, error) {
	if c.PeerTLS.Cert == "" || c.tokens == nil && clientport.FirstTLS(c.ListenPeerURLs) == "" {
		return nil, nil
	}
	return c.readPeerCerts(log)
}

func (c *Config) readPeerCerts(log *slog.Logger) (*certs.Guard, error) {
	limits, _ := c.tlsLimits() // Config.check returns the error
	g, err := certs.Open(certs.Config{
		Members: true, Files: c.PeerTLS.Files, Limits: limits, Protocols: []string{"limpet-peer"},
		AllowedCNs: c.PeerTLS.AllowedCNs, AllowedHostnames: c.PeerTLS.AllowedHostnames,
		SkipCallerSAN: c.PeerTLS.SkipCallerSAN, Logger: log,
	})
	if err != nil {
		return nil, fmt.Errorf("TLS between members: %w", err)
	}
	return g, nil
}

// acceptsAnybody reports whether members encrypt without checking who the other side is, as with etcd's
// --peer-auto-tls.
func (c *startConfig) acceptsAnybody() bool {
	return c.PeerAutoTLS && c.tokens == nil && c.PeerTLS.Cert == "" && clientport.FirstTLS(c.ListenPeerURLs) != ""
}

// certIssuer makes the certificate that clients get with --auto-tls. It makes a new one when this machine has a
// new address, or the cluster has other tokens.
type certIssuer struct {
	ring    *trust.Keyring
	names   []string
	browser bool // use the authority for browsers

	mu     sync.Mutex // guards cert and tokens
	cert   *tls.Certificate
	tokens []string // fingerprints of the tokens when cert was made
}

// certificate returns a certificate that is valid for local, the address to which a client has connected.
func (i *certIssuer) certificate(local net.Addr) (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	tcp, _ := local.(*net.TCPAddr) // nil for a socket file
	tokens := i.ring.Fingerprints()
	if i.cert != nil && slices.Equal(i.tokens, tokens) && (tcp == nil || slices.ContainsFunc(i.cert.Leaf.IPAddresses, tcp.IP.Equal)) {
		return i.cert, nil
	}
	names := slices.Clone(i.names)
	if tcp != nil {
		names = append(names, tcp.IP.String())
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok {
			names = append(names, n.IP.String())
		}
	}
	slices.Sort(names)
	certPEM, keyPEM, err := i.ring.InUse().Issuer(i.browser).IssueServer("limpet", slices.Compact(names))
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	// With the chain, clients that know only the CA of an older token accept the certificate, too.
	chain := i.ring.Chain()
	if i.browser {
		chain = i.ring.BrowserChain()
	}
	cert.Certificate = append(cert.Certificate, chain...)
	i.cert, i.tokens = &cert, tokens
	return i.cert, nil
}
