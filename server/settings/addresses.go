package settings

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"limpet/raftfsm/witness/link"
	"limpet/server/clientport"
)

// GossipPort is the default port of gossip. etcd uses 2379 and 2380, and often 2381 for metrics.
const GossipPort = "2382"

// setAdvertised sets the URLs that clients get if no operator has given any: those on which the member
// listens, or the default, which AdvertisedClientURLs replaces. Without gossip the member does not know its
// address, and it returns the same error as etcd.
func (c *Start) setAdvertised() error {
	_, port := c.OpenClientPort()
	switch {
	case len(c.AdvertiseClientURLs) > 0 || len(c.ListenClientURLs) == 0:
	case !c.UsesGossip():
		return errors.New("--advertise-client-urls is required when --listen-client-urls is set explicitly")
	case port != "":
		c.AdvertiseClientURLs = DefaultConfig().AdvertiseClientURLs
	default:
		c.AdvertiseClientURLs = c.ListenClientURLs
	}
	return nil
}

// AdvertisedClientURLs returns the URLs that clients get. nil means the address that gossip finds: the member
// listens on all interfaces, and no operator has said where clients reach it. If it listens on addresses of a network,
// clients get these. A configuration file keeps the default in that case, as in etcd, and it would lead nowhere.
func (c *Start) AdvertisedClientURLs() []string {
	if !c.UsesGossip() || !c.IsUnset("advertise-client-urls") {
		return c.AdvertiseClientURLs
	}
	if _, port := c.OpenClientPort(); port != "" {
		return nil
	}
	if remote := RemoteURLs(c.ListenClientURLs); len(remote) > 0 {
		return remote
	}
	return c.AdvertiseClientURLs
}

// RemoteURLs returns the URLs that other machines can reach.
func RemoteURLs(urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(text string) bool {
		u, err := url.Parse(text)
		return err != nil || clientport.IsSocket(u) || IsLoopback(u.Host)
	})
}

// OpenClientPort returns the scheme and port of a client URL on all interfaces; both are empty if there is
// none.
func (c *Start) OpenClientPort() (scheme, port string) {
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

// PeerURLs returns the URLs on which this member listens for others, and those that it advertises to them.
// If advertise is nil, gossip finds the address. Members with a token speak TLS, also if an operator has
// chosen a default with http.
func (c *Start) PeerURLs() (listen, advertise []string) {
	listen, advertise = c.ListenPeerURLs, c.AdvertisePeerURLs
	if c.Tokens == nil {
		return listen, advertise
	}
	if c.IsUnset("listen-peer-urls") {
		listen = []string{"https://0.0.0.0:2380"} // the token keeps strangers out
	}
	if c.IsUnset("initial-advertise-peer-urls") {
		advertise = nil
	}
	return withTLS(listen), withTLS(advertise)
}

func withTLS(urls []string) []string {
	var out []string
	for _, u := range urls {
		out = append(out, strings.Replace(u, "http:", "https:", 1))
	}
	return out
}

// ExplicitPeerURLs returns the peer URLs that an operator has given.
func (c *Start) ExplicitPeerURLs() []string {
	var out []string
	if !c.IsUnset("listen-peer-urls") {
		out = append(out, c.ListenPeerURLs...)
	}
	if !c.IsUnset("initial-advertise-peer-urls") {
		out = append(out, c.AdvertisePeerURLs...)
	}
	for _, m := range c.InitialMembers {
		out = append(out, m.URLs...)
	}
	return out
}

// PeersAreLocal reports whether only this machine can reach the peer port.
func (c *Start) PeersAreLocal() bool {
	listen, _ := c.PeerURLs()
	return !slices.ContainsFunc(listen, func(s string) bool {
		u, err := url.Parse(s)
		return err != nil || !IsLoopback(net.JoinHostPort(u.Hostname(), u.Port()))
	})
}

// GossipBind returns the host:port on which gossip listens. It needs ReadTokens.
func (c *Start) GossipBind() string {
	bind := c.GossipAddress
	if bind == "" {
		bind = "127.0.0.1"
		if c.Tokens != nil && !c.PeersAreLocal() {
			bind = "0.0.0.0"
		}
	}
	if _, _, err := net.SplitHostPort(bind); err != nil {
		return net.JoinHostPort(bind, GossipPort)
	}
	return bind
}

// OutgoingAddr returns the address from which this member connects to others, chosen as etcd does. Without
// one the route decides.
func (c *Start) OutgoingAddr() (addr netip.Addr, ok bool) {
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

// JoinAddresses returns the addresses of --join, with a port.
func (c *Start) JoinAddresses() []string {
	var out []string
	for _, a := range c.Join {
		if _, _, err := net.SplitHostPort(a); err != nil {
			a = net.JoinHostPort(strings.Trim(a, "[]"), GossipPort)
		}
		out = append(out, a)
	}
	return out
}

// IsLoopback reports whether host, or host:port, certainly means this machine.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// ParseWitnessAddress returns WitnessAddress as host:port; empty if there is none.
func (c *Config) ParseWitnessAddress() (string, error) {
	if c.WitnessAddress == "" {
		return "", nil
	}
	address, err := link.Address(c.WitnessAddress, link.WitnessPort)
	if err != nil {
		return "", fmt.Errorf("--witness-address: %w", err)
	}
	return address, nil
}

// OpenClientURLs returns the URLs at which clients need no certificate. Socket files are only for their owner.
func (c *Config) OpenClientURLs() []string {
	wantsCert := c.ClientTLS.ClientAuth || c.ClientTLS.TrustedCA != ""
	return slices.DeleteFunc(slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs), func(url string) bool {
		return strings.HasPrefix(url, "unix") || wantsCert && strings.HasPrefix(url, "https:")
	})
}
