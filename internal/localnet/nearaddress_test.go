package localnet

import (
	"net/netip"
	"testing"
)

// nextNode has a public address with the default route, a LAN, and a VPN without a subnet.
type nextNode struct{}

func (nextNode) Addresses() ([]Address, error) {
	return []Address{
		{Interface: "eth0", IP: netip.MustParseAddr("203.0.113.2"), Bits: 24},
		{Interface: "eth1", IP: netip.MustParseAddr("10.0.0.2"), Bits: 24},
		{Interface: "eth1", IP: netip.MustParseAddr("fd00::2"), Bits: 64},
		{Interface: "wg0", IP: netip.MustParseAddr("100.64.0.2"), Bits: 32},
	}, nil
}

func (nextNode) Route(to netip.Addr) (netip.Addr, bool) {
	if netip.MustParsePrefix("100.64.0.0/10").Contains(to) {
		return netip.MustParseAddr("100.64.0.2"), true
	}
	return netip.MustParseAddr("203.0.113.2"), true
}

func TestNextNodeUsesItsOwnAddress(t *testing.T) {
	const refused = ""
	for first, want := range map[string]string{
		"https://10.0.0.1:1,http://localhost:2": "https://10.0.0.2:1,http://localhost:2",
		"http://10.0.0.1:1,http://10.0.0.9:1":   "http://10.0.0.2:1",
		"https://[fd00::1]:1":                   "https://[fd00::2]:1",
		"http://100.64.7.1:1":                   "http://100.64.0.2:1",
		"http://0.0.0.0:1,unix:///s":            "http://0.0.0.0:1,unix:///s",
		"10.0.0.1:1":                            "10.0.0.2:1",
		":1":                                    ":1",
		"http://192.168.1.1:1":                  refused,
		"http://near-board1:1":                  refused,
	} {
		got, err := WithOwnAddresses(ForNextNode(first), New(nextNode{}, Limit{}))
		if got != want || (err != nil) != (want == refused) {
			t.Errorf("%s: got %q and %v, want %q", first, got, err, want)
		}
	}
}
