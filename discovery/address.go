package discovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
)

// resolve returns the addresses of host:port, or of host with the default port. A name can have
// several.
func resolve(ctx context.Context, addr string, defaultPort uint16) ([]netip.AddrPort, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		name, port = addr, strconv.Itoa(int(defaultPort))
	}
	p, err := strconv.ParseUint(port, 10, 16)
	if err != nil || p == 0 {
		return nil, fmt.Errorf("gossip address %q: bad port", addr)
	}
	if ip, err := netip.ParseAddr(trimBrackets(name)); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(ip.Unmap(), uint16(p))}, nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return nil, fmt.Errorf("gossip address %q: %w", addr, err)
	}
	var all []netip.AddrPort
	for _, ip := range ips {
		all = append(all, netip.AddrPortFrom(ip.Unmap(), uint16(p)))
	}
	return all, nil
}

func trimBrackets(s string) string {
	if len(s) > 1 && s[0] == '[' && s[len(s)-1] == ']' {
		return s[1 : len(s)-1]
	}
	return s
}
