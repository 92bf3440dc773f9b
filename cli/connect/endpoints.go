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

// WithDefaultPort adds etcd's client port to a plain endpoint that has no port. With TLS the port stays 443, as
// in etcd's client, since a proxy may listen there.
func WithDefaultPort(endpoint string, tlsFlags bool) string {
	if !IsPlain(endpoint, tlsFlags) {
		return endpoint
	}
	address := strings.TrimPrefix(endpoint, "http://")
	host, _, _ := strings.Cut(address, "/")
	name := strings.Trim(host, "[]")
	if _, err := netip.ParseAddr(name); name == "" || err != nil && strings.Contains(name, ":") {
		return endpoint // it has a port or another scheme
	}
	return strings.TrimSuffix(endpoint, address) + net.JoinHostPort(name, "2379") + address[len(host):]
}
