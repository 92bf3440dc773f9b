package raftfsm

import (
	"slices"
	"time"
)

// checkInterval is the time between two checks of old batches. Normally the FSM answers a
// batch. Only the future tells of a failure; those are rare, so it is enough to look at the
// future after this time.
const checkInterval = 50 * time.Millisecond

// checkInLocked makes sure that check runs within d. An idle proposer has no timer.
func (p *proposer) checkInLocked(d time.Duration) {
	at := time.Now().Add(d)
	if p.checkAt.IsZero() || at.Before(p.checkAt) {
		p.checkAt = at
		p.checkTimer.Reset(d)
	}
}

// planCheckLocked makes sure that check looks at a batch that was sent, but not while the leader may be holding it.
func (p *proposer) planCheckLocked(b *batch) {
	p.checkInLocked(max(0, b.hold-time.Since(b.created)) + checkInterval)
}

// check looks at old batches and proposals. It has a goroutine wait for the futures of old batches, answers
// proposals after the timeout, and sends what was waiting for a leader. checkTimer calls it.
func (p *proposer) check() {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return
	}
	p.checkAt = time.Time{}
	late, unsent := p.checkLocked()
	for _, b := range p.pending {
		p.planCheckLocked(b)
	}
	errUnsent := ErrUnsent
	if to := p.route(); to.toOwnLog || to.leader != 0 {
		errUnsent = ErrTimeout // there is a leader, but the queue does not move
	}
	p.wg.Add(1)
	defer p.wg.Done()
	p.mu.Unlock()
	if len(late)+len(unsent) > 0 {
		p.lateWrites.Add(struct{}{})
	}
	for _, pr := range late {
		pr.fail(ErrTimeout)
	}
	for _, pr := range unsent {
		pr.fail(errUnsent)
	}
	p.send()
}

// checkLocked starts a goroutine for the future of each old batch. It returns the proposals whose
// time is up: late ones were sent and may still be applied, unsent ones are in no log.
func (p *proposer) checkLocked() (late, unsent []*proposal) {
	for _, b := range p.pending {
		age := time.Since(b.created)
		if b.future != nil && !b.awaited && age >= checkInterval {
			b.awaited = true
			future := b.future
			// Owner: the proposer; ends with the future, or with ctx.
			p.wg.Go(func() {
				if err := awaitFuture(p.ctx, future); err != nil {
					p.handleFailure(b, err)
				}
			})
		}
		if age >= p.timeout {
			late = append(late, b.proposals...)
			b.proposals = nil
			p.mustSearch = true // for the end of its call
		}
	}
	now := time.Now()
	p.queue = slices.DeleteFunc(p.queue, func(pr *proposal) bool {
		old := now.Sub(pr.created) >= pr.hold+p.timeout
		if old {
			p.bytes -= pr.size
			unsent = append(unsent, pr)
		}
		return old
	})
	if len(p.queue) == 0 {
		p.queue = nil // frees the memory after a burst
	}
	return late, unsent
}
