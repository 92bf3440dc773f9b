package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

const (
	// maxResignTime bounds how long a leader waits for a write that the others have stored. Then the hand-over is
	// complete within two seconds.
	maxResignTime = 1500 * time.Millisecond
	// steadyTime is how long the other disks must have had no pause, or else the leader waits for maxResignTime. If all
	// disks pause now and then, leadership would only go round.
	steadyTime = time.Minute
)

// hasResigned reports whether this member must not act as the leader of raft's current term, whatever raft says: it
// has given that term up, or other members have told it of a newer one. It stays true until raft's term changes.
func (n *Node) hasResigned() bool {
	if !n.raftStarted.Load() {
		return false
	}
	term := n.raft.CurrentTerm()
	return term != 0 && term == n.elector.resignedTerm.Load() || term < n.fetcher.told.Load().Term
}

// resignWhenWriteHangs hands leadership over if a write hangs, and the others have stored its entries. raft's own
// hand-over would wait for that write.
func (e *elector) resignWhenWriteHangs() {
	n := e.node
	for wait.For(n.ctx.Done(), e.writeHangs) {
		for term := n.raft.CurrentTerm(); n.leadsIn(term) && n.writeHangs() && !n.hasResigned(); {
			if to := e.successorOfHungLeader(term); to != "" {
				e.resign(term, to)
			} else if !wait.Sleep(n.ctx.Done(), n.hangTime()/5) {
				return
			}
		}
	}
}

// successorOfHungLeader returns the member to hand over to; "" if it is too early, or if there is none.
func (e *elector) successorOfHungLeader(term uint64) raft.ServerID {
	switch hung := e.node.logs.CurrentWriteTime(); {
	case hung > maxResignTime:
		return e.memberAhead(term, time.Now())
	case hung > e.node.cfg.ElectionTimeout/2:
		return e.memberAhead(term, time.Now().Add(-steadyTime))
	}
	return ""
}

// memberAhead returns the board with the newest log, if the boards that have more than this leader's disk are a
// quorum, or are one with the witness. Otherwise an election would not help, and it returns "". Boards whose disks
// are slow, or have paused after steadySince, do not count.
func (e *elector) memberAhead(term uint64, steadySince time.Time) (best raft.ServerID) {
	n := e.node
	conf := n.raft.GetConfiguration().Configuration()
	stored, since := n.raft.LastIndex(), time.Now().Add(-n.cfg.HeartbeatTimeout)
	votes, newest := 0, stored
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter || s.ID == serverID(n.cfg.MemberID) {
			continue
		}
		if isWitnessAddress(s.Address) {
			if feed, err := n.witness.feed(s.ID, term); err == nil && feed.answers() {
				votes++
			}
			continue
		}
		peer := n.transport.Peer(s.ID)
		match, follows := peer.Following(term, since)
		// An election takes several syncs. It would never end with disks that need a quarter of its timeout for each.
		isFast := peer.NewestWriteTime() < n.cfg.ElectionTimeout/4 && !peer.HasPausedSince(steadySince)
		if !follows || match <= stored || !isFast {
			continue
		}
		votes++
		if match > newest {
			best, newest = s.ID, match
		}
	}
	if votes < quorumOf(conf) {
		return ""
	}
	return best
}

// resign ends this member's leadership in term, and asks another member to start an election.
func (e *elector) resign(term uint64, to raft.ServerID) {
	n := e.node
	e.resignedTerm.Store(term) // first: from now on, nothing is sent or confirmed in this term
	n.transport.ResetPeers()
	n.proposer.leaveOwnLog()
	n.log.Warn("a write to the disk of this member hangs; handing leadership over", "to", string(to))
	if err := n.transport.AskToCampaign(to); err != nil {
		n.log.Warn("leadership could not be handed over; the others will notice", "error", err)
	}
}
