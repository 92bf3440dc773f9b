package localnet

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// near marks the address of another node in a listen URL, as in https://near-10.0.0.1:2379. It stands for the address
// that this node has in the same network. So a port that is only in a VPN on one node is not public on the next.
const near = "near-"

// cutScheme splits a listen URL after its "://". An address without a scheme has an empty prefix.
func cutScheme(text string) (prefix, host string) {
	scheme, host, hasScheme := strings.Cut(text, "://")
	if !hasScheme {
		return "", text
	}
	return scheme + "://", host
}

// ForNextNode marks the addresses in a list of listen URLs that only this node has.
func ForNextNode(list string) string {
	urls := strings.Split(list, ",")
	for i, text := range urls {
		prefix, host := cutScheme(text)
		address, _ := netip.ParseAddrPort(host) // a name or a path stays
		if address.Addr().IsGlobalUnicast() || address.Addr().IsLinkLocalUnicast() {
			urls[i] = prefix + near + host
		}
	}
	return strings.Join(urls, ",")
}

// WithOwnAddresses replaces the marked addresses in a list of listen URLs.
func WithOwnAddresses(list string, network *Network) (string, error) {
	urls := strings.Split(list, ",")
	for i, text := range urls {
		prefix, host := cutScheme(text)
		host, isMarked := strings.CutPrefix(host, near)
		if !isMarked {
			continue
		}

		other, _ := netip.ParseAddrPort(host) // an invalid address is in no network
		own, _ := network.Addresses()         // without a list, none is found
		found := slices.IndexFunc(own, func(a Address) bool {
			isVPN := a.Bits == other.Addr().BitLen() && a.Interface == network.InterfaceTo(other.Addr()) // no subnet
			return isVPN || netip.PrefixFrom(a.IP, a.Bits).Contains(other.Addr())
		})
		if found < 0 {
			return "", fmt.Errorf("this node has no address in the network of %s: put its own address there", text)
		}
		urls[i] = prefix + netip.AddrPortFrom(own[found].IP, other.Port()).String()
	}
	return strings.Join(slices.Compact(urls), ","), nil
}
