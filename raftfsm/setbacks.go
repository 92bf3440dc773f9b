package raftfsm

import (
	"slices"
	"time"

	"limpet/internal/events"
)

// LostQuorum is the cause in Setbacks.LostLeadership that a poor network has.
const LostQuorum = "it had lost contact with a majority"

// Setbacks is what has gone wrong for this member in the last five minutes.
type Setbacks struct {
	NewLeaders int `json:"new_leaders,omitempty"` // that it has seen, for any reason
	// LostLeadership has the cause of each time that it has ceased to lead without being asked to.
	LostLeadership []string `json:"lost_leadership,omitempty"`
	// HasLateWrites means that a write has timed out, or that its client has given up after lateWrite or more.
	HasLateWrites bool `json:"has_late_writes,omitempty"`
}

// lateWrite is how long a client must have waited for a write, besides the time for which that may be held.
const lateWrite = 2 * time.Second

// setbacks collects the Setbacks.
type setbacks struct {
	newLeaders     events.Recent[uint64] // their terms; one that is found again is there twice
	lostLeadership events.Recent[string]
}

// Setbacks returns the current ones.
func (n *Node) Setbacks() Setbacks {
	return Setbacks{
		NewLeaders:     len(slices.Compact(n.setbacks.newLeaders.All())),
		LostLeadership: n.setbacks.lostLeadership.All(),
		HasLateWrites:  len(n.proposer.lateWrites.All()) > 0,
	}
}

// noteEndOfLeadership is called when raft has ceased to lead in term. A hand-over records its own cause.
func (n *Node) noteEndOfLeadership(term uint64) {
	hasHandedOver := n.proposer.isPaused.Load() || n.role.resignedTerm.Load() == term
	if hasHandedOver || !n.role.isVoter() {
		return
	}

	if n.DiskErr() != nil {
		n.setbacks.lostLeadership.Add("its disk had failed")
	} else {
		n.setbacks.lostLeadership.Add(LostQuorum)
	}
}
