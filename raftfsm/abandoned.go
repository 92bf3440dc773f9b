package raftfsm

import (
	"slices"
	"time"
)

// abandon notes that the call of pr has ended. From now on, pr gets into no entry. abandon does not block for
// long, and calls no Waiter: the caller may hold a lock that Waiters need.
func (p *proposer) abandon(pr *proposal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(pr.created) >= pr.hold+lateWrite {
		p.lateWrites.Add(struct{}{})
	}

	pr.abandoned, p.mustSearch = true, true
	p.checkInLocked(0) // one check serves all calls of a closed connection
}

// takeAbandonedLocked removes the abandoned proposals that wait, and returns them. The caller must answer them.
//
// An entry that was sent to the leader cannot be changed, since it may be in a log. If all of its proposals are
// abandoned, the call to the leader is canceled. Then the leader drops the entry if it still waits there (Node.Accept).
func (p *proposer) takeAbandonedLocked() (taken []*proposal) {
	if !p.mustSearch {
		return nil
	}
	p.mustSearch = false
	take := func(pr *proposal) bool {
		if pr.abandoned {
			taken = append(taken, pr)
		}
		return pr.abandoned
	}
	p.queue = slices.DeleteFunc(p.queue, take)
	for _, pr := range taken {
		p.bytes -= pr.size
	}
	for number, b := range p.pending {
		isWanted := slices.ContainsFunc(b.proposals, func(pr *proposal) bool { return !pr.abandoned })
		if b.cancelCall != nil && !isWanted {
			b.cancelCall()
			delete(p.pending, number)
			taken = append(taken, b.proposals...)
		}
	}
	return taken
}
