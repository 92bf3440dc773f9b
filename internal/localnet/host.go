package localnet

import "net"

// HostOf returns the host of host:port. It returns an address of another form unchanged.
func HostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
