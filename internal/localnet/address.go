package localnet

import (
	"net/netip"
	"slices"
	"strings"
)

// Address is an IP address of an interface.
type Address struct {
	IP        netip.Addr
	Interface string
	Bits      int // of the prefix of its subnet
}

// containerPrefixes has the beginnings of the names that programs give their bridges and overlays.
var containerPrefixes = []string{
	"docker", "podman", "nerdctl", "cni", "flannel", "cali", "vxlan.calico", "vxlan-v6.calico", "wireguard.cali",
	"tunl", "cilium", "weave", "kube-", "nodelocaldns", "lxc", "lxd", "incusbr", "virbr", "hassio",
}

// IsOfContainers reports whether the address belongs to a bridge or an overlay of containers.
func (a Address) IsOfContainers() bool {
	// Docker names a bridge after the first 12 digits of its network's ID. br-lan and br0 are ordinary networks.
	if id, ok := strings.CutPrefix(a.Interface, "br-"); ok {
		return len(id) == 12 && strings.Trim(id, "0123456789abcdef") == ""
	}
	return slices.ContainsFunc(containerPrefixes, func(p string) bool { return strings.HasPrefix(a.Interface, p) })
}

// IsOrdinary reports whether other machines may reach the address without the help of a container runtime.
func (a Address) IsOrdinary() bool { return a.IP.IsGlobalUnicast() && !a.IsOfContainers() }

// rank returns a low number for an address that others on the same site probably reach.
func (a Address) rank() int {
	switch {
	case a.IP.IsLoopback():
		return 5
	case a.IsOfContainers():
		return 4
	case a.IP.Is4() && a.IP.IsPrivate():
		return 0
	case a.IP.Is4():
		return 1
	case a.IP.IsPrivate():
		return 2
	}
	return 3
}
