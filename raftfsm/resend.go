package raftfsm

import (
	"maps"
	"slices"
)

// resendOlderTerms is called before the first entry of term is applied. A pending batch of an earlier term was not
// among the entries before it, so it is not committed, and never will be. Its proposals are sent again.
//
// The proposals of a batch without mayResend get ErrLeaderChanged instead.
func (p *proposer) resendOlderTerms(term uint64) {
	var failed []*proposal
	p.mu.Lock()
	p.appliedTerm = term
	for _, number := range slices.Sorted(maps.Keys(p.pending)) {
		b := p.pending[number]
		if b.term >= term {
			continue
		}

		if b.cancelCall != nil {
			b.cancelCall()
		}
		if b.mayResend {
			p.retryLocked(b)
		} else {
			delete(p.pending, number)
			failed = append(failed, b.proposals...)
		}
		p.checkInLocked(0)
	}
	p.mu.Unlock()

	for _, pr := range failed {
		pr.fail(ErrLeaderChanged)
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

// retryLocked puts a pending batch that is in no log into retries. Its proposals with leaderOnly are refused instead.
//
// It makes a new batch, since goroutines may still wait for the result of the old one. That result has no effect.
func (p *proposer) retryLocked(old *batch) {
	if p.pending[old.number] != old || p.closed {
		return
	}
	delete(p.pending, old.number)

	b := &batch{number: old.number, proposals: refuseLeaderOnly(old.proposals), entry: old.entry, created: old.created}
	if len(b.proposals) == 0 {
		return
	}
	if len(b.proposals) < len(old.proposals) {
		p.encode(b)
	}
	p.retries = append(p.retries, b)
	p.mustSearch = true // calls may have ended while the batch was away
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
