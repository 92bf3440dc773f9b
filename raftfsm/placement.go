package raftfsm

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
	"limpet/raftfsm/internal/pace"
)

// A leader behind a poor link hands over as one with a slow disk does: if another voter was much faster three times in
// a row. What counts is the quorum time of a voter, the mean round trip to the slowest board that it needs for a
// quorum. All voters measure that in the same way, and it does not depend on which one leads. So each move lowers it.
const (
	// A voter is much faster if the leader's quorum time is linkGainFactor times its own, and minLinkGain longer. With
	// a factor of 2, equal links that lose a tenth of their packets would move the leader by chance every few days.
	linkGainFactor = 3
	minLinkGain    = 20 * time.Millisecond

	// comparePause is the time between two comparisons. After one without a faster voter, it is idleComparePause.
	comparePause     = 15 * time.Second
	idleComparePause = 45 * time.Second
	// restAfterMove is how long a member that has handed over for its link does not take the leadership back.
	restAfterMove = time.Hour

	// A measurement has so many pings on each link, unless measureTime ends before.
	measurePings = 60
	measureTime  = 5 * time.Second
	pingPause    = 20 * time.Millisecond
)

// leadWithGoodLink hands leadership to a voter that reaches a quorum much faster than this member.
func (e *elector) leadWithGoodLink() {
	n := e.node
	wins := make(map[raft.ServerID]int) // in a row
	for pause := comparePause; wait.Tick(n.ctx.Done(), pause); {
		pause = comparePause
		isSuspected := len(wins) > 0 || e.hasSlowHeartbeats() // on a lossy link, a few heartbeats may all be fast
		if !n.Leading() || !isSuspected {
			clear(wins)
			continue
		}

		ours, faster := e.compareQuorumTimes()
		if len(faster) == 0 {
			pause = idleComparePause
		}

		var best raft.ServerID
		before := wins
		wins = make(map[raft.ServerID]int)
		for id, theirs := range faster {
			wins[id] = before[id] + 1
			if wins[id] >= pace.SlowWriteLimit && (best == "" || theirs < faster[best]) {
				best = id
			}
		}
		if best == "" {
			continue
		}

		n.log.Warn("another member reaches a quorum much faster than this one; handing leadership to it",
			"round-trip", ours, "to", string(best), "round-trip-there", faster[best])
		if e.handOverFor("its network link was slow", best) {
			e.movedAt.Store(new(time.Now()))
		}
	}
}

// hasSlowHeartbeats reports whether this member leads, and another one could be much faster. So a cluster on a good LAN
// measures nothing. Two boards have only one link.
func (e *elector) hasSlowHeartbeats() bool {
	n := e.node
	if !n.Leading() || len(n.role.otherVoters()) < 2 {
		return false
	}
	return e.slowestOfQuorum(func(id raft.ServerID) time.Duration {
		return n.transport.Peer(id).MeanRoundTrip()
	}) >= minLinkGain/2
}

// compareQuorumTimes returns the quorum time of this member, and those of the voters that are much faster. It returns
// none of these if this member has sent enough to fill a slow link: then it may be slow only because it leads.
func (e *elector) compareQuorumTimes() (ours time.Duration, faster map[raft.ServerID]time.Duration) {
	n := e.node
	began := time.Now()
	sentBefore := n.transport.EntryBytesSent()
	voters := n.role.otherVoters()
	theirs := make([]time.Duration, len(voters))

	var wg sync.WaitGroup
	for i, id := range voters {
		// Owner: this call; ends with the answer, or with the timeout of the transport.
		wg.Go(func() { theirs[i] = n.transport.AskQuorumTime(n.ctx, id, n.logs.MedianWriteTime()) })
	}
	ours = e.measureQuorumTime()
	wg.Wait()

	sendsImage := slices.ContainsFunc(n.Progress(), func(p Progress) bool { return p.Transfer.Bytes > 0 })
	if sendsImage || pace.LineTime(int(n.transport.EntryBytesSent()-sentBefore)) > time.Since(began) {
		return ours, nil
	}

	faster = make(map[raft.ServerID]time.Duration)
	for i, took := range theirs {
		if took > 0 && ours >= linkGainFactor*took && ours-took >= minLinkGain {
			faster[voters[i]] = took
		}
	}
	return ours, faster
}

// offerQuorumTime implements transport.Config.QuorumTime. Each commit waits for the leader's disk, so it adds by how
// much this member's is slower. A member with a slow disk would soon hand over again.
func (e *elector) offerQuorumTime(leaderWrite time.Duration) time.Duration {
	n := e.node
	movedAt := e.movedAt.Load()
	isResting := movedAt != nil && time.Since(*movedAt) < restAfterMove
	if isResting || !e.works() || !n.role.isVoter() || n.logs.SlowWriteTime() >= n.cfg.ElectionTimeout/2 {
		return 0
	}

	slowerBy := max(n.logs.MedianWriteTime()-leaderWrite, 0)
	return e.measureQuorumTime() + slowerBy
}

// measureQuorumTime pings all other voters with data at the same time.
func (e *elector) measureQuorumTime() time.Duration { return e.slowestOfQuorum(e.measureRoundTrip) }

// slowestOfQuorum calls timeOf for each other voter with data, concurrently. It returns the longest result among the
// fastest ones that are a quorum with this member.
func (e *elector) slowestOfQuorum(timeOf func(raft.ServerID) time.Duration) time.Duration {
	n := e.node
	voters := n.role.otherVoters()
	needed := quorumOf(n.role.configuration()) - 1
	if needed < 1 || needed > len(voters) {
		return 0
	}

	times := make([]time.Duration, len(voters))
	var wg sync.WaitGroup
	for i, id := range voters {
		wg.Go(func() { times[i] = timeOf(id) }) // Owner: this call, which waits for it.
	}
	wg.Wait()

	slices.Sort(times)
	return times[needed-1]
}

// measureRoundTrip returns the mean time of pings to a member. A ping that fails counts as an election timeout.
func (e *elector) measureRoundTrip(id raft.ServerID) time.Duration {
	n := e.node
	var sum, count time.Duration
	for end := time.Now().Add(measureTime); count < measurePings && time.Now().Before(end); count++ {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.ElectionTimeout)
		began := time.Now()
		_, err := e.askContact(ctx, Server{ID: memberID(id)}, 0, 0)
		took := time.Since(began)
		cancel()

		if err != nil {
			took = n.cfg.ElectionTimeout
		}
		sum += took
		wait.Sleep(n.ctx.Done(), pingPause)
	}
	return sum / count
}
