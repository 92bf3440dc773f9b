package localnet

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

// maxListAge is how long Allows uses a list of the addresses.
const maxListAge = 3 * time.Second

// defaultRouteTargets are addresses to which only a default route leads (RFC 5737, RFC 3849).
var defaultRouteTargets = []netip.Addr{netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("2001:db8::1")}

// Machine has interfaces and routes.
type Machine interface {
	// Addresses returns those of the interfaces that are up.
	Addresses() ([]Address, error)
	// Route returns the address from which packets to another one leave.
	Route(to netip.Addr) (source netip.Addr, ok bool)
}

// Network is the part of a machine's network that members may use. All methods may be called concurrently.
type Network struct {
	machine Machine
	limit   Limit
	newest  atomic.Pointer[addressList]
}

type addressList struct {
	addresses []Address
	made      time.Time
}

// New returns the network of a machine; nil means the one on which the process runs.
func New(machine Machine, limit Limit) *Network {
	return &Network{machine: cmp.Or[Machine](machine, kernel{}), limit: limit}
}

// Addresses returns the addresses within the Limit, the best one first and loopback last. It leaves out link-local
// ones, since others would need a zone for them. The caller must not change the result.
func (n *Network) Addresses() ([]Address, error) {
	all, err := n.machine.Addresses()
	if err != nil {
		return nil, fmt.Errorf("addresses of this machine: %w", err)
	}
	all = slices.DeleteFunc(all, func(a Address) bool {
		canBeDialed := a.IP.IsGlobalUnicast() || a.IP.IsLoopback()
		return !canBeDialed || !n.limit.has(a)
	})
	slices.SortStableFunc(all, func(a, b Address) int { return cmp.Compare(a.rank(), b.rank()) })
	n.newest.Store(&addressList{all, time.Now()})
	return all, nil
}

func (n *Network) recentAddresses() []Address {
	if list := n.newest.Load(); list != nil && time.Since(list.made) < maxListAge {
		return list.addresses
	}
	all, _ := n.Addresses() // without a list, nothing is allowed
	return all
}

// Choose returns the one address to advertise where there is no room for several. local is a result of Addresses,
// and present is the previous choice, or the zero value. In this order, it takes:
//
//  1. an ordinary address from which a route leads to one of the targets; present, if that is one;
//  2. present, if it is ordinary and the machine still has it;
//  3. the ordinary address of the default route, or else the best ordinary one;
//  4. present, if it is ordinary: a link that has dropped mostly comes back with the same address;
//  5. an address of containers, or else loopback.
func (n *Network) Choose(local []Address, present Address, targets []netip.Addr) (Address, error) {
	if !present.IsOrdinary() || !slices.Contains(local, present) {
		others := append(n.sources(local, defaultRouteTargets), local...)
		if len(others) > 0 && (others[0].IsOrdinary() || !present.IsOrdinary()) {
			present = others[0]
		}
	}
	if sources := n.sources(local, targets); len(sources) > 0 && !slices.Contains(sources, present) {
		return sources[0], nil
	}
	if !present.IP.IsValid() {
		return present, errors.New("this machine has no address that others could dial")
	}
	return present, nil
}

// OwnHost returns how a user on another machine names this one: by its best ordinary address, or else by its hostname.
func (n *Network) OwnHost() string {
	if best, err := n.Choose(n.recentAddresses(), Address{}, nil); err == nil && best.IsOrdinary() {
		return best.IP.String()
	}
	name, _ := os.Hostname()
	return name
}

// InterfaceTo returns the ordinary interface whose own network has another address. That is its subnet, or what a route
// other than the default one leads to, as in a VPN. It is empty if there is none, or n is nil.
func (n *Network) InterfaceTo(other netip.Addr) string {
	if n == nil {
		return ""
	}
	local := n.recentAddresses()
	for _, a := range n.sources(local, []netip.Addr{other}) {
		inSubnet := netip.PrefixFrom(a.IP, a.Bits).Contains(other)
		if inSubnet || !slices.Contains(n.sources(local, defaultRouteTargets), a) {
			return a.Interface
		}
	}
	return ""
}

// sources returns the ordinary addresses in local from which routes lead to the targets.
func (n *Network) sources(local []Address, targets []netip.Addr) (out []Address) {
	for _, to := range targets {
		source, ok := n.machine.Route(to)
		i := slices.IndexFunc(local, func(a Address) bool { return a.IP == source })
		if ok && i >= 0 && local[i].IsOrdinary() {
			out = append(out, local[i])
		}
	}
	return out
}
