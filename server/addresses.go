package server

import (
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"limpet/server/clientport"
)

// gossipPort is the default port of gossip. etcd uses 2379 and 2380, and often 2381 for metrics.
const gossipPort = "2382"

// setAdvertised sets the URLs that clients get if no operator has given any: those on which the member
// listens, or the default, which advertisedClientURLs replaces. Without gossip the member does not know its
// address, and it returns the same error as etcd.
func (c *startConfig) setAdvertised() error {
	_, port := c.openClientPort()
	switch {
	case len(c.AdvertiseClientURLs) > 0 || len(c.ListenClientURLs) == 0:
	case !c.usesGossip():
		return errors.New("--advertise-client-urls is required when --listen-client-urls is set explicitly")
	case port != "":
		c.AdvertiseClientURLs = DefaultConfig().AdvertiseClientURLs
	default:
		c.AdvertiseClientURLs = c.ListenClientURLs
	}
	return nil
}

// advertisedClientURLs returns the URLs that clients get. nil means the address that gossip finds: the member
// listens on all interfaces, and no operator has said where clients reach it.
func (c *startConfig) advertisedClientURLs() []string {
	if _, port := c.openClientPort(); c.usesGossip() && port != "" && c.isUnset("advertise-client-urls", c.AdvertiseClientURLs, DefaultConfig().AdvertiseClientURLs) {
		return nil
	}
	return c.AdvertiseClientURLs
}

// openClientPort returns the scheme and port of a client URL on all interfaces; both are empty if there is
// none.
func (c *startConfig) openClientPort() (scheme, port string) {
	for _, s := range c.ListenClientURLs {
		u, err := url.Parse(s)
		if err != nil || clientport.IsSocket(u) {
			continue
		}
		if ip := net.ParseIP(u.Hostname()); u.Hostname() == "" || ip != nil && ip.IsUnspecified() {
			return u.Scheme, u.Port()
		}
	}
	return "", ""
}

// peerURLs returns the URLs on which this member listens for others, and those that it advertises to them.
// If advertise is nil, gossip finds the address. Members with a token speak TLS, also if an operator has
// chosen a default with http.
func (c *startConfig) peerURLs() (listen, advertise []string) {
	def := DefaultConfig()
	listen, advertise = c.ListenPeerURLs, c.AdvertisePeerURLs
	if c.tokens == nil {
		return listen, advertise
	}
	if c.isUnset("listen-peer-urls", listen, def.ListenPeerURLs) {
		listen = []string{"https://0.0.0.0:2380"} // the token keeps strangers out
	}
	if c.isUnset("initial-advertise-peer-urls", advertise, def.AdvertisePeerURLs) {
		advertise = nil
	}
	return withTLS(listen), withTLS(advertise)
}

// specificAddresses returns the IP addresses and ports of listeners, loopback last; none if one listens on all.
func specificAddresses(listeners []net.Listener) []string {
	var others, loopback []string
	for _, l := range listeners {
		switch at, ok := l.Addr().(*net.TCPAddr); {
		case !ok:
		case at.IP.IsUnspecified():
			return nil
		case at.IP.IsLoopback():
			loopback = append(loopback, at.String())
		default:
			others = append(others, at.String())
		}
	}
	return append(others, loopback...)
}

func withTLS(urls []string) []string {
	var out []string
	for _, u := range urls {
		out = append(out, strings.Replace(u, "http:", "https:", 1))
	}
	return out
}

// explicitPeerURLs returns the peer URLs that an operator has given.
func (c *startConfig) explicitPeerURLs() []string {
	def, out := DefaultConfig(), []string(nil)
	if !c.isUnset("listen-peer-urls", c.ListenPeerURLs, def.ListenPeerURLs) {
		out = append(out, c.ListenPeerURLs...)
	}
	if !c.isUnset("initial-advertise-peer-urls", c.AdvertisePeerURLs, def.AdvertisePeerURLs) {
		out = append(out, c.AdvertisePeerURLs...)
	}
	for _, m := range c.initialMembers {
		out = append(out, m.URLs...)
	}
	return out
}

// peersAreLocal reports whether only this machine can reach the peer port.
func (c *startConfig) peersAreLocal() bool {
	listen, _ := c.peerURLs()
	return !slices.ContainsFunc(listen, func(s string) bool {
		u, err := url.Parse(s)
		return err != nil || !isLoopback(net.JoinHostPort(u.Hostname(), u.Port()))
	})
}

// outgoingAddr returns the address from which this member connects to others, chosen as etcd does. Without
// one the route decides.
func (c *startConfig) outgoingAddr() (addr netip.Addr, ok bool) {
	for _, s := range c.AdvertisePeerURLs {
		u, err := url.Parse(s)
		if err != nil {
			continue
		}
		if ip, err := netip.ParseAddr(u.Hostname()); err == nil && !ip.IsLoopback() && !ip.IsUnspecified() {
			return ip, true
		}
	}
	return netip.Addr{}, false
}

// joinAddresses returns the addresses of --join, with a port.
func (c *startConfig) joinAddresses() []string {
	var out []string
	for _, a := range c.Join {
		if _, _, err := net.SplitHostPort(a); err != nil {
			a = net.JoinHostPort(strings.Trim(a, "[]"), gossipPort)
		}
		out = append(out, a)
	}
	return out
}

// isLoopback reports whether host, or host:port, certainly means this machine.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
