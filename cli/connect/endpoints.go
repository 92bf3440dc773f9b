package connect

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// IsPlain reports whether a client uses no TLS for an endpoint. tlsFlags says whether it has flags about TLS,
// which decide if the endpoint has no scheme.
func IsPlain(endpoint string, tlsFlags bool) bool {
	return strings.HasPrefix(endpoint, "http://") || !tlsFlags && !UsesTLS(endpoint)
}

// WithDefaultPort adds etcd's client port to a plain endpoint that is only a host. A URL keeps the port of its
// scheme, and with TLS the port stays 443, as in etcd's client: a proxy may listen there.
func WithDefaultPort(endpoint string, tlsFlags bool) string {
	name := strings.Trim(endpoint, "[]")
	if _, err := netip.ParseAddr(name); tlsFlags || name == "" || err != nil && strings.ContainsAny(name, ":/") {
		return endpoint
	}
	return net.JoinHostPort(name, "2379")
}

// CheckPlain returns an error if a client would use no TLS, but all endpoints accept only TLS. etcd's client
// would try again until its timeout. For tlsFlags, see IsPlain.
func CheckPlain(endpoints []string, tlsFlags bool) error {
	var errs []error
	for _, ep := range endpoints {
		network, address := dialAddress(ep)
		if network != "tcp" || !IsPlain(ep, tlsFlags) || !acceptsOnlyTLS(address) {
			return nil
		}
		errs = append(errs, fmt.Errorf("%s accepts only TLS: write https://%s", ep, address))
	}
	return errors.Join(errs...)
}

// acceptsOnlyTLS reports whether a server refuses plain HTTP and presents a certificate. Plain HTTP comes first,
// so that a server without TLS gets no handshake that it would log.
func acceptsOnlyTLS(address string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/version", nil)
	if err != nil {
		return false
	}
	if resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req); err == nil {
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusBadRequest { // the answer of many servers that need TLS
			return false
		}
	}
	// No authority is trusted: any certificate shows that the server speaks TLS.
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: x509.NewCertPool()}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		_ = conn.Close()
	}
	return errors.As(err, new(*tls.CertificateVerificationError))
}
