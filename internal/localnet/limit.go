package localnet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"limpet/internal/socket"
)

// ErrOutsideLimit means that a connection was not made, since the Limit forbids it.
var ErrOutsideLimit = errors.New("the route to it does not use --peer-interface")

// maxNameBytes is the longest name of an interface in Linux.
const maxNameBytes = 15

// Limit has the interfaces and subnets of this machine that members may use. The zero value allows all.
type Limit struct {
	names    []string
	prefixes []netip.Prefix
}

// ParseLimit reads the values of --peer-interface: names, subnets, or single addresses. They need not exist yet.
func ParseLimit(values []string) (Limit, error) {
	var l Limit
	for _, v := range values {
		prefix, err := netip.ParsePrefix(v)
		if ip, ipErr := netip.ParseAddr(v); ipErr == nil {
			prefix, err = ip.Prefix(ip.BitLen())
		}
		isOdd := strings.ContainsAny(v, "/:*") || strings.ContainsFunc(v, unicode.IsSpace)
		switch {
		case err == nil:
			l.prefixes = append(l.prefixes, prefix)
		case isOdd || len(v) > maxNameBytes || strings.Trim(v, "0123456789.") == "":
			const want = "the name of an interface, such as eth1, or a subnet, such as 10.0.0.0/24"
			return Limit{}, fmt.Errorf("--peer-interface has %q, want %s", v, want)
		default:
			l.names = append(l.names, v)
		}
	}
	return l, nil
}

func (l Limit) isSet() bool { return len(l.names)+len(l.prefixes) > 0 }

func (l Limit) has(a Address) bool {
	inSubnet := slices.ContainsFunc(l.prefixes, func(p netip.Prefix) bool { return p.Contains(a.IP) })
	return !l.isSet() || a.IP.IsLoopback() || inSubnet || slices.Contains(l.names, a.Interface)
}

// Allows reports whether the route to another machine leaves from an address within the Limit. It decides for both
// directions, since answers take that route. A nil Network allows all.
func (n *Network) Allows(other netip.Addr) bool {
	if n == nil || !n.limit.isSet() || other.IsLoopback() {
		return true
	}
	source, ok := n.machine.Route(other.Unmap())
	if !ok {
		return false
	}
	// The zone of a link-local source names its interface.
	isSource := func(a Address) bool { return a.IP == source || a.Interface == source.Zone() }
	return slices.ContainsFunc(n.recentAddresses(), isSource)
}

// AllowsAddress is Allows for host:port. It allows what has no IP address, such as a socket file.
func (n *Network) AllowsAddress(address string) bool {
	if n == nil || !n.limit.isSet() {
		return true
	}
	at, err := netip.ParseAddrPort(address)
	return err != nil || n.Allows(at.Addr())
}

// Dialer returns a dialer that keeps to the Limit, also for the addresses of a name. It uses small segments.
func (n *Network) Dialer() *net.Dialer {
	return &net.Dialer{Control: func(network, address string, c syscall.RawConn) error {
		if !n.AllowsAddress(address) {
			return ErrOutsideLimit
		}
		return socket.LimitSegments(network, address, c)
	}}
}

// Problem returns a sentence if no address is within the Limit; else it is empty.
func (n *Network) Problem() string {
	isUsable := func(a Address) bool { return !a.IP.IsLoopback() }
	if n == nil || !n.limit.isSet() || slices.ContainsFunc(n.recentAddresses(), isUsable) {
		return ""
	}
	return "no address of this machine matches --peer-interface; ip address shows the interfaces"
}
