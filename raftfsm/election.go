package raftfsm

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"limpet/witness/link"
)

// CandidateDelay is the time between the elections that several members start after they have lost
// contact with the leader. It prevents split votes.
const CandidateDelay = 150 * time.Millisecond

// Campaign starts an election if this member is a voter and still follows leader. The caller must
// know that the leader's process has ended. If the disk fails, Campaign does nothing: raft would
// handle the request only when the disk works again, and would depose the next leader.
func (n *Node) Campaign(leader uint64) {
	if n.Leader() == leader && leader != n.cfg.MemberID && n.isVoter() && n.DiskErr() == nil {
		n.transport.startElection(serverID(n.cfg.MemberID))
	}
}

// watchLeaderContact starts an election soon after the leader has stopped to answer, for example
// because its machine has lost power or network. raft alone checks this at random times, up to two
// heartbeat timeouts after the last heartbeat, and grants no vote before its own check.
//
// Here the voters ask each other. Only if a quorum has lost contact does one of them start an
// election. If a single member has lost contact, its own network may be the reason, so it does
// nothing.
func (n *Node) watchLeaderContact() {
	every := n.cfg.HeartbeatTimeout / 10
	timer := time.NewTimer(every)
	defer timer.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-timer.C:
		}
		n.witness.copier.requestWithoutElection()
		left := n.cfg.HeartbeatTimeout
		if n.raft.State() == raft.Follower && n.Leader() != 0 {
			if left -= time.Since(n.raft.LastContact()); left <= 0 {
				n.campaignIfLeaderLost(n.Leader(), n.raft.CurrentTerm())
			}
		}
		timer.Reset(max(left, every))
	}
}

// campaignIfLeaderLost starts an election if a quorum has lost contact with the leader of term.
// First it waits for the members that should be candidates before this one.
func (n *Node) campaignIfLeaderLost(leader, term uint64) {
	if n.cfg.Peers == nil || leader == n.cfg.MemberID || !n.isVoter() {
		return
	}
	voters, lost, first := n.askVoters(leader, term)
	if 2*(lost+1) <= voters { // this member counts, too
		return
	}
	select {
	case <-n.ctx.Done():
		return
	case <-time.After(time.Duration(first) * CandidateDelay):
	}
	if n.raft.CurrentTerm() == term && time.Since(n.raft.LastContact()) >= n.cfg.HeartbeatTimeout {
		n.log.Info("a quorum has lost contact with the leader; starting an election", "leader", string(serverID(leader)), "without-contact", lost+1, "voters", voters)
		n.Campaign(leader)
	}
}

// askVoters asks the other voters about their contact with the leader. voters is the number of all
// voters. lost is how many of the others have lost contact. first is how many of those should be
// candidates before this member, because they have a newer log, or an equal one and a lower ID.
func (n *Node) askVoters(leader, term uint64) (voters, lost, first int) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.HeartbeatTimeout/4)
	defer cancel()
	ours := LeaderContact{LastTerm: n.LastTerm(), LastIndex: n.raft.LastIndex()}
	var mu sync.Mutex // guards lost and first
	var wg sync.WaitGroup
	for _, s := range n.Servers() {
		if !s.Voter {
			continue
		}
		voters++
		if s.ID == leader || s.ID == n.cfg.MemberID {
			continue
		}
		// Owner: this call; ends with the answer or its deadline.
		wg.Go(func() {
			h, err := n.askContact(ctx, s, leader, term)
			if err != nil || !h.Lost {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			lost++
			if h.moreUpToDate(ours) || !ours.moreUpToDate(h) && s.ID < n.cfg.MemberID {
				first++
			}
		})
	}
	wg.Wait()
	return voters, lost, first
}

// askContact asks one voter. A witness starts no election, so its log counts as empty.
func (n *Node) askContact(ctx context.Context, s Server, leader, term uint64) (LeaderContact, error) {
	if !s.Witness {
		return n.cfg.Peers.LeaderContact(ctx, s.ID, leader, term)
	}
	resp, err := n.callWitness(ctx, serverID(s.ID), link.Request{Op: link.Ping})
	return LeaderContact{Lost: resp.Term == term && resp.Is(link.OK)}, err
}
