package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

const (
	// standbyPause is the time between two checks of the streams that a candidate would need.
	standbyPause = 10 * time.Second
	// From this round trip on, a follower opens all streams of a leader. Below it, they are not worth their buffers.
	standbyRoundTrip = 20 * time.Millisecond
)

// standBy keeps a follower connected to the voters that could elect it. Followers do not call each other. So they would
// connect during an election, and each connection takes three round trips.
func (e *elector) standBy() {
	n := e.node
	for wait.SleepOrWake(n.ctx.Done(), e.leaderSeen, wait.UntilTick(standbyPause)) {
		leader := n.Leader()
		if leader == 0 || leader == n.cfg.MemberID || !n.role.isVoter() {
			continue
		}
		for _, id := range n.role.otherVoters() {
			if id != serverID(leader) {
				go e.connectTo(id) // Owner: the transport; ends with the answers, or with their timeouts.
			}
		}
	}
}

func (e *elector) connectTo(id raft.ServerID) {
	n := e.node
	roundTrip := n.transport.MeasureLink(id)
	mayMeetElection := time.Since(n.raft.LastContact())+roundTrip >= n.cfg.HeartbeatTimeout
	if roundTrip >= standbyRoundTrip && !mayMeetElection {
		n.transport.PrepareLongLink(id, roundTrip)
	}
}
