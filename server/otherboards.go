package server

import (
	"context"
	"time"
)

// isSoleMember reports whether this is the only member of its cluster.
func (p *peering) isSoleMember() bool {
	node := p.later.node.Load()
	return node != nil && node.ReadsLocally() && len(node.Membership().Members) == 1
}

// lastReturn returns the last time at which a board without any connection to this member got one.
func (p *peering) lastReturn() (last time.Time) {
	if node := p.later.node.Load(); node != nil {
		for _, m := range node.Membership().Boards() {
			if since := p.port.MemberStats(m.ID).Since; since.After(last) {
				last = since
			}
		}
	}
	return last
}

// answeringBoards returns the other boards that are likely to answer.
func (p *peering) answeringBoards(ctx context.Context) (members []uint64) {
	if node := p.later.node.Load(); node != nil {
		for _, m := range node.Membership().Boards() {
			if m.ID != p.dir.Identity().Member() && !p.port.MemberStats(m.ID).Since.IsZero() {
				members = append(members, m.ID)
			}
		}
	}
	if len(members) > 0 {
		return members // at once, while asking would wait for a board that is off
	}
	for _, d := range p.local.FindOtherBoards(ctx) {
		members = append(members, d.ID)
	}
	return members
}
