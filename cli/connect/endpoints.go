package connect

import (
	"net"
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
