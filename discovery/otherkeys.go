package discovery

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// otherKeyLifetime is how long a host is listed after its last packet. Members of a complete
	// cluster search the local network once a minute.
	otherKeyLifetime = 90 * time.Second
	// maxOtherKeyHosts limits the list, since the packets are not authenticated.
	maxOtherKeyHosts = 8
)

// otherKeyHosts lists the hosts whose beacon packets could not be decrypted. The zero value is an
// empty list. All methods may be called concurrently.
type otherKeyHosts struct {
	mu       sync.Mutex
	lastSeen map[netip.Addr]time.Time
}

// add lists a host, unless the list is full. It ignores link-local addresses: they would list each
// host a second time.
func (o *otherKeyHosts) add(host netip.Addr, now time.Time) {
	if host.IsLinkLocalUnicast() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lastSeen == nil {
		o.lastSeen = make(map[netip.Addr]time.Time)
	}
	o.expire(now)
	if _, listed := o.lastSeen[host]; listed || len(o.lastSeen) < maxOtherKeyHosts {
		o.lastSeen[host] = now
	}
}

func (o *otherKeyHosts) remove(host netip.Addr) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.lastSeen, host)
}

// list returns the addresses of the hosts, sorted.
func (o *otherKeyHosts) list(now time.Time) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire(now)
	var out []string
	for host := range o.lastSeen {
		out = append(out, host.String())
	}
	slices.Sort(out)
	return out
}

// expire removes the hosts that have sent nothing for otherKeyLifetime. The caller holds mu.
func (o *otherKeyHosts) expire(now time.Time) {
	maps.DeleteFunc(o.lastSeen, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > otherKeyLifetime })
}
