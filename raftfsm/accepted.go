package raftfsm

import (
	"slices"
	"time"
	"unsafe"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

// acceptedEntry is an entry that another member has sent to this leader. While the log is being written, it waits in
// the proposer and not in raft's queue: from there, nothing could take it back if the write hangs.
type acceptedEntry struct {
	data      []byte
	commands  int
	term      uint64           // the only term in which it may get into the log
	heldUntil time.Time        // it may wait so long for other writes
	future    raft.ApplyFuture // set when raft has it
	isWritten bool             // so it has left raft's queue
	done      chan error       // of capacity 1; gets the first result
}

func (a *acceptedEntry) answer(err error) {
	wait.TrySend(a.done, err)
}

// accept gives a to raft, at once or after the current write of the log.
func (p *proposer) accept(a *acceptedEntry) {
	p.mu.Lock()
	p.accepted = append(p.accepted, a)
	p.answered.noteNew(a.commands)
	p.sendUnlessPlannedAndUnlock()
}

// withdraw removes a, and reports whether it was still waiting. Then it is in no log.
func (p *proposer) withdraw(a *acceptedEntry) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.accepted, a)
	if i >= 0 {
		p.accepted = slices.Delete(p.accepted, i, i+1)
	}
	return i >= 0
}

// refuseAcceptedLocked answers the waiting entries with ErrNotLeader, unless this member leads in their term.
func (p *proposer) refuseAcceptedLocked(to route) {
	p.accepted = slices.DeleteFunc(p.accepted, func(a *acceptedEntry) bool {
		refuse := !to.toOwnLog || a.term != to.term
		if refuse {
			a.answer(ErrNotLeader)
		}
		return refuse
	})
}

// takeAcceptedLocked returns as many waiting entries as raft's queue has room for. The caller must start
// awaitAccepted for each.
func (p *proposer) takeAcceptedLocked() []*acceptedEntry {
	room := maxAcceptedEntries
	for _, a := range p.given {
		if !a.isWritten {
			room--
		}
	}

	n := min(len(p.accepted), room)
	taken := slices.Clone(p.accepted[:n])
	p.accepted = slices.Delete(p.accepted, 0, n)
	p.given = append(p.given, taken...)
	p.wg.Add(n)
	return taken
}

// noteWrittenLocked frees the place in raft's queue that an accepted entry had. raft keeps the slice of its data.
func (p *proposer) noteWrittenLocked(written *raft.Log) {
	for _, a := range p.given {
		if !a.isWritten && unsafe.SliceData(a.data) == unsafe.SliceData(written.Data) {
			a.isWritten = true
			return
		}
	}
}

// awaitAccepted answers a when raft has applied or refused it.
func (p *proposer) awaitAccepted(group uint64, a *acceptedEntry) {
	defer p.wg.Done()
	err := fromRaftError(awaitFuture(p.ctx, a.future))
	a.answer(err)
	p.mu.Lock()
	p.given = slices.DeleteFunc(p.given, func(other *acceptedEntry) bool { return other == a })
	if err != nil && group == p.group {
		p.writing = false // the log will not call logWritten for this group
	}
	p.sendAndUnlock()
}

// leaveOwnLog is for a leader that has resigned. route must not return toOwnLog any more.
//
// What waits is in no log: entries of other members are refused, and proposals take the new route. What raft has may
// still be committed by the next leader. Other members are told so at once.
func (p *proposer) leaveOwnLog() {
	p.mu.Lock()
	for _, a := range p.given {
		a.answer(ErrLeaderChanged)
	}
	p.sendAndUnlock()
}
