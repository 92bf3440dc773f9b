package raftfsm

import "slices"

// resendOlderTerms is called before the first entry of term is applied. A pending batch of an earlier term was not
// among the entries before it, so it is not committed, and never will be. Its proposals are sent again.
//
// The proposals of a batch without mayResend get ErrLeaderChanged instead.
func (p *proposer) resendOlderTerms(term uint64) {
	var failed []*proposal
	p.mu.Lock()
	p.appliedTerm = term
	for number, b := range p.pending {
		if b.term >= term {
			continue
		}

		if b.cancelCall != nil {
			b.cancelCall()
		}
		if b.mayResend {
			p.retryLocked(b)
			p.calls = nil // these writes have waited longest, so later ones that are on their way must not hold them up
		} else {
			delete(p.pending, number)
			failed = append(failed, b.proposals...)
		}
	}
	mustSend := len(p.queue) > 0
	p.mu.Unlock()

	for _, pr := range failed {
		pr.fail(ErrLeaderChanged)
	}
	if mustSend {
		p.check() // it first answers the proposals whose time is up
	}
}

// noteAdoption is called when an image has replaced the database, before later entries are applied. The image may
// contain the pending batches. They still get their results if they turn up in these entries.
func (p *proposer) noteAdoption() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.pending {
		b.mayResend = false
	}
}

// retryLocked puts the proposals of a pending batch that is in no log back into the queue. So many small batches become
// one. Proposals with leaderOnly are refused instead.
//
// Goroutines may still wait for a result of the batch. That has no effect, since it is not pending any more.
func (p *proposer) retryLocked(b *batch) {
	if p.pending[b.number] != b || p.closed {
		return
	}
	delete(p.pending, b.number)

	for _, pr := range refuseLeaderOnly(b.proposals) {
		p.queue = append(p.queue, pr)
		p.bytes += pr.size
	}
	slices.SortStableFunc(p.queue, func(a, b *proposal) int { return a.created.Compare(b.created) })
	p.mustSearch = true // calls may have ended while b was away
}

// refuseLeaderOnly answers the proposals with leaderOnly with ErrNotLeader, and returns the others.
func refuseLeaderOnly(all []*proposal) []*proposal {
	return slices.DeleteFunc(all, func(pr *proposal) bool {
		if pr.leaderOnly {
			pr.fail(ErrNotLeader)
		}
		return pr.leaderOnly
	})
}
