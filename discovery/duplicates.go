package discovery

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Two live processes can have one ID: for good if a data directory was copied, or for a moment if a
// member was restarted, while memberlist believes that its earlier process lives. To find out, both
// are asked by their names, which only a live process answers. If UDP is blocked, neither answers.
// Then the state in memberlist after confirmAfter decides, which it also checks over TCP. By then
// memberlist has given up a dead process: it probes each node once in as many seconds as there are
// members, and a node is suspect for at most 24 s.
const confirmAfter = 2 * time.Minute

// namePair has the names of two nodes, the one seen first in front. An empty name means this
// process.
type namePair [2]string

// duplicate is two live nodes with one ID.
type duplicate struct {
	names     namePair
	id        uint64
	nodes     [2]node // nodes[0] is empty if it is this process
	since     time.Time
	checked   bool // at least one of them has not answered
	confirmed bool // both live, and that was reported
}

// unconfirmedDuplicates returns the duplicates to check now, ordered by ID.
func (t *nodeTable) unconfirmedDuplicates() []duplicate {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateDuplicatesLocked()
	var due []duplicate
	for _, c := range t.duplicates {
		if !c.confirmed && (!c.checked || t.now().Sub(c.since) > confirmAfter) {
			due = append(due, *c)
		}
	}
	slices.SortFunc(due, func(a, b duplicate) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.names[1], b.names[1]))
	})
	return due
}

// updateDuplicatesLocked updates the duplicates from the live nodes. Of several nodes with one ID,
// each is paired only with the first one: other pairs would report the same problem again.
func (t *nodeTable) updateDuplicatesLocked() {
	live := make(map[uint64][]*nodeState)
	for _, e := range t.nodes {
		if e.isLive() {
			live[e.info.ID] = append(live[e.info.ID], e)
		}
	}
	current := make(map[namePair]*duplicate)
	for id, es := range live {
		slices.SortFunc(es, func(a, b *nodeState) int { return cmp.Compare(a.order, b.order) })
		var first node
		if id != t.self {
			first, es = es[0].node, es[1:]
		}
		for _, e := range es {
			p := namePair{first.name, e.name}
			c := t.duplicates[p]
			if c == nil {
				c = &duplicate{names: p, id: id, since: t.now()}
			}
			c.nodes = [2]node{first, e.node}
			current[p] = c
		}
	}
	t.duplicates = current
}

// confirmDuplicate takes the names of the nodes of a duplicate that have not answered. It reports
// whether both nodes live, and whether the state of a node has changed.
func (t *nodeTable) confirmDuplicate(c duplicate, silent []string) (conflict, changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.duplicates[c.names]
	if known == nil {
		return false, false
	}
	known.checked = true
	known.confirmed = len(silent) == 0 || t.now().Sub(known.since) > confirmAfter
	for _, name := range c.names {
		e := t.nodes[name]
		if e == nil {
			continue
		}
		if mute := !known.confirmed && slices.Contains(silent, name); e.silent != mute {
			e.silent, changed = mute, true
		}
	}
	return known.confirmed, changed
}

// maxCopies limits how many copies are remembered.
const maxCopies = 64

// addCopy notes that a live node is also at another address. That is a copy of a running process,
// for example a snapshot of a virtual machine that was resumed.
func (t *nodeTable) addCopy(n node, known netip.AddrPort) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := namePair{n.name, n.addr.String()}
	if t.copies[p] == nil && len(t.copies) < maxCopies {
		t.copies[p] = &duplicate{names: p, id: n.info.ID, nodes: [2]node{{addr: known}, n}}
	}
}

// newCopies returns the copies that were not reported yet.
func (t *nodeTable) newCopies() []duplicate {
	t.mu.Lock()
	defer t.mu.Unlock()
	var due []duplicate
	for _, c := range t.copies {
		if !c.confirmed {
			c.confirmed = true
			due = append(due, *c)
		}
	}
	return due
}

// checkDuplicates checks all duplicates and reports those that are real. Only maintain calls it.
func (g *Gossip) checkDuplicates() {
	for _, c := range g.table.newCopies() {
		g.reportDuplicate(c.id, c.nodes[0].addr, c.nodes[1].addr)
	}
	for _, c := range g.table.unconfirmedDuplicates() {
		var silent []string
		for _, n := range c.nodes {
			if n.name != "" && !g.answers(n) {
				silent = append(silent, n.name)
			}
		}
		conflict, changed := g.table.confirmDuplicate(c, silent)
		g.noteIf(changed)
		if !conflict || g.spansClusters(c) {
			continue
		}
		here := c.nodes[0].addr
		if c.nodes[0].name == "" {
			here = g.advertised()
		}
		g.reportDuplicate(c.id, here, c.nodes[1].addr)
	}
}

// spansClusters reports whether the two nodes are in different clusters. A member keeps its ID in a recovery.
func (g *Gossip) spansClusters(c duplicate) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	first, second := c.nodes[0].info.Cluster, c.nodes[1].info.Cluster
	if c.nodes[0].name == "" {
		first = g.self.Cluster
	}
	return first != second && first != 0 && second != 0
}

// answers reports whether a node answers to its name. Another process at the same address would
// not.
func (g *Gossip) answers(n node) bool {
	list := g.currentList()
	for range 3 { // packets get lost
		if g.ctx.Err() != nil {
			return false
		}
		if _, err := list.Ping(n.name, net.UDPAddrFromAddrPort(n.addr)); err == nil {
			return true
		}
	}
	return false
}

func (g *Gossip) reportDuplicate(id uint64, here, there netip.AddrPort) {
	if g.cfg.OnDuplicateID != nil {
		g.cfg.OnDuplicateID(id, here.String(), there.String())
	}
}
