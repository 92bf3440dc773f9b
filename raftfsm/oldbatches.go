package raftfsm

import (
	"slices"
	"time"

	"limpet/internal/wait"
)

// checkInterval is the time between two checks of old batches. Normally the FSM answers a
// batch. Only the future tells of a failure; those are rare, so it is enough to look at the
// future after this time.
const checkInterval = 50 * time.Millisecond

// startCheckerLocked starts checkBatches unless it runs, or there is nothing to send.
func (p *proposer) startCheckerLocked() {
	if !p.checkerRuns && !p.closed && len(p.queue)+len(p.retries) > 0 {
		p.checkerRuns = true
		// Owner: the proposer; ends when nothing has been pending for a while, or with ctx.
		p.wg.Go(p.checkBatches)
	}
}

// checkBatches looks at old batches and proposals until there have been none for a while. It has a
// goroutine wait for the futures of old batches, answers proposals after the timeout, and sends
// what was waiting for a leader.
func (p *proposer) checkBatches() {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	const idleTicks = 20 // ticks without work after which the goroutine ends
	for idle := 0; idle < idleTicks; idle++ {
		if !wait.For(p.ctx.Done(), ticker.C) {
			return
		}
		p.mu.Lock()
		if len(p.pending)+len(p.queue)+len(p.retries) > 0 {
			idle = 0
		}
		late, unsent := p.checkLocked()
		unplanned := !p.sendPlanned && len(p.queue)+len(p.retries) > 0
		if idle == idleTicks-1 {
			p.checkerRuns = false
		}
		p.mu.Unlock()
		for _, pr := range late {
			pr.fail(ErrTimeout)
		}
		for _, pr := range unsent {
			err := ErrUnsent
			if to := p.route(); to.toOwnLog || to.leader != 0 {
				err = ErrTimeout // there is a leader, but the queue does not move
			}
			pr.fail(err)
		}
		if unplanned {
			p.send()
		}
	}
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
		}
	}
	p.retries = slices.DeleteFunc(p.retries, func(b *batch) bool {
		old := time.Since(b.created) >= p.timeout
		if old {
			unsent = append(unsent, b.proposals...)
		}
		return old
	})
	n := 0
	for n < len(p.queue) && time.Since(p.queue[n].created) >= p.timeout {
		p.bytes -= len(p.queue[n].data)
		n++
	}
	unsent = append(unsent, p.queue[:n]...)
	p.queue = append([]*proposal(nil), p.queue[n:]...)
	return late, unsent
}
