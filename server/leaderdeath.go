package server

import (
	"time"

	"limpet/raftfsm"
)

// portChecks is how often the leader's port is checked within raftfsm.CandidateDelay.
const portChecks = 5

// onStreamBroken is called when a raft stream from another member has broken. If that member leads and its process
// has ended, this member starts an election, and does not wait for the election timeout. It does not block.
func (s *Server) onStreamBroken(member uint64) {
	if !s.isBuilt() || s.node.Leader() != member {
		return
	}
	// Owner: Server; ends after a connection attempt, or some multiples of raftfsm.CandidateDelay.
	s.goUntilStop(func() {
		if !s.hasEnded(member) {
			return
		}
		rank := 0
		for _, srv := range s.node.Servers() {
			if srv.Voter && !srv.Witness && srv.ID != member && srv.ID < s.dir.Identity().Member() {
				rank++
			}
		}
		select {
		case <-s.stopping:
			return
		case <-time.After(time.Duration(rank) * raftfsm.CandidateDelay):
		}
		s.node.Campaign(member)
	})
}

// hasEnded reports whether the process of the leader has ended. It checks several times, since the port may stay
// open a moment longer than the streams.
func (s *Server) hasEnded(leader uint64) bool {
	for range portChecks {
		if s.node.Leader() != leader {
			return false
		}
		if s.peerPort.Refuses(leader, raftfsm.CandidateDelay) {
			return true
		}
		select {
		case <-s.stopping:
			return false
		case <-time.After(raftfsm.CandidateDelay / portChecks):
		}
	}
	return false
}
