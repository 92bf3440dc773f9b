package raftfsm

import (
	"slices"

	"github.com/hashicorp/raft"

	"limpet/witness/link"
)

// admitCandidate changes a request for a vote or a pre-vote, so that raft considers a candidate that has become a voter
// while this member was away (Raft thesis, 4.1). It leaves other calls as they are.
//
// hashicorp/raft refuses a candidate whose ID is not that of a voter in its own configuration. It uses the ID for
// nothing else: the address, which is the member's ID as well, names the candidate in all other rules and in the
// stored vote. So the request gets the ID of any voter.
func (n *Node) admitCandidate(rpc *raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		changed := *req // the sender may still read req
		changed.ID = n.candidateID(req.ID, link.Position{Index: req.LastLogIndex, Term: req.LastLogTerm})
		rpc.Command = &changed
	case *raft.RequestVoteRequest:
		changed := *req
		changed.ID = n.candidateID(req.ID, link.Position{Index: req.LastLogIndex, Term: req.LastLogTerm})
		rpc.Command = &changed
	}
}

// candidateID returns the ID that raft is to check for a candidate whose log ends at last.
//
// Only a candidate with a newer log can have a newer configuration. A removed member has no newer log than a member
// that has its removal. So raft still refuses it there, and keeps its term.
func (n *Node) candidateID(id []byte, last link.Position) []byte {
	if len(id) == 0 || !n.raftStarted.Load() {
		return id
	}
	voters := n.voters()
	isVoter := slices.ContainsFunc(voters, func(s Server) bool { return s.ID == memberID(raft.ServerID(id)) })
	if isVoter || len(voters) == 0 {
		return id
	}
	if own, err := n.witness.log.lastPosition(); err != nil || !last.After(own) {
		return id
	}
	return []byte(serverID(voters[0].ID))
}
