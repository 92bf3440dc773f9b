package cluster

import (
	"net/netip"
	"slices"

	"limpet/internal/localnet"
)

// A member prefers the network on which it has met its cluster, also when all addresses there are new, and after an
// outage. The roster keeps the name of that interface. It is the one that leads to the address of --join. A member
// without that flag takes the address that another member advertises and calls from, which follows its own --join.

// SetNetwork gives the roster the machine's network. Call it before any other method.
func (r *Roster) SetNetwork(n *localnet.Network) { r.network = n }

// interfaceTo returns the interface whose own network has host:port; empty if there is none.
func (r *Roster) interfaceTo(addr string) string {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return ""
	}
	return r.network.InterfaceTo(at.Addr())
}

func (r *Roster) preferredInterface() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.preferred
}

// preferNetworkOf prefers the interface that leads to the first of addrs for which there is one.
func (r *Roster) preferNetworkOf(addrs ...string) {
	i := slices.IndexFunc(addrs, func(addr string) bool { return r.interfaceTo(addr) != "" })
	if i < 0 {
		return
	}
	name := r.interfaceTo(addrs[i])
	r.update(func() bool {
		isNew := r.preferred != name
		r.preferred = name
		return isNew && len(r.peers) > 0 // else add writes it
	})
}

// noteNetwork is preferNetworkOf, unless an interface is preferred already.
func (r *Roster) noteNetwork(addr string) {
	if r.preferredInterface() == "" {
		r.preferNetworkOf(addr)
	}
}

// onNetwork returns those of a member's addresses that are on the preferred network. It returns none if there is no
// choice, which saves an idle member the search for routes.
func (r *Roster) onNetwork(told []string) []string {
	name := r.preferredInterface()
	if name == "" || len(told) < 2 {
		return nil
	}
	return filter(told, func(addr string) bool { return r.interfaceTo(addr) == name })
}
