package server

import (
	"crypto/tls"
	"net"
	"slices"
	"sync"

	"limpet/trust"
)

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
