package raftfsm

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

const (
	// confirmTimeout bounds how long the leader may take to confirm that it leads.
	confirmTimeout = 2 * time.Second
	// heartbeatRetryPause is the pause after a heartbeat that failed.
	heartbeatRetryPause = 100 * time.Millisecond
)

// errDeposed: this member has ceased to lead.
var errDeposed = errors.New("raftfsm: this member does not lead any more")

// leaderConfirmer asks the other voters whether this member still leads. Concurrent checks share
// the heartbeats: the answer to a heartbeat counts for every check that began before it was sent.
//
// raft's own VerifyLeader also counts answers to heartbeats that were sent before the check. A
// leader that was paused finds such answers when it continues, and would wrongly confirm that it
// leads (TestOldAnswersConfirmNothing).
type leaderConfirmer struct {
	send func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
	quit chan struct{}
	wg   *sync.WaitGroup

	mu             sync.Mutex // guards the fields below, and those of each voterAnswers except checkDue
	answersChanged *sync.Cond
	newestCheck    uint64 // number of the newest check; they are counted from 1
	waitingChecks  int    // checks that have no result yet
	header         raft.RPCHeader
	term           uint64 // term of the newest check
	voters         map[raft.ServerID]*voterAnswers
}

// voterAnswers has the newest answer of one voter.
type voterAnswers struct {
	checkDue     chan struct{} // of capacity 1; a value makes the voter's goroutine send a heartbeat
	newestAnswer uint64        // number of the newest check that the voter has confirmed
	term         uint64        // term of that check
}

func newLeaderConfirmer(t *transport) *leaderConfirmer {
	c := &leaderConfirmer{send: t.AppendEntries, quit: t.quit, wg: &t.wg, voters: make(map[raft.ServerID]*voterAnswers)}
	c.answersChanged = sync.NewCond(&c.mu)
	return c
}

// leaderCheck asks the other voters whether this member leads in term.
type leaderCheck struct {
	header raft.RPCHeader
	term   uint64
	voters []raft.ServerID // without this member
	needed int             // number of them that form a quorum together with this member
	// Reports whether raft still considers this member the leader; if not, the check fails.
	stillLeads func() bool
}

// confirm returns nil when enough voters have answered heartbeats that were sent after the call. It
// returns an error when ctx ends, or when this member does not lead any more.
func (c *leaderConfirmer) confirm(ctx context.Context, check leaderCheck) error {
	defer context.AfterFunc(ctx, c.wakeWaiting)()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newestCheck++
	c.waitingChecks++
	defer func() { c.waitingChecks-- }()
	number := c.newestCheck
	c.header, c.term = check.header, check.term
	for _, id := range check.voters {
		wait.Signal(c.voterLocked(id).checkDue)
	}
	for {
		switch {
		case c.confirmationsLocked(check, number) >= check.needed:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case !check.stillLeads():
			return errDeposed
		}
		c.answersChanged.Wait()
	}
}

// confirmationsLocked returns how many voters have confirmed the check with this number.
func (c *leaderConfirmer) confirmationsLocked(check leaderCheck, number uint64) (count int) {
	for _, id := range check.voters {
		if v := c.voters[id]; v.newestAnswer >= number && v.term == check.term {
			count++
		}
	}
	return count
}

// wakeWaiting makes all waiting checks look at the answers, at their contexts and at stillLeads
// again.
func (c *leaderConfirmer) wakeWaiting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answersChanged.Broadcast()
}

// voterLocked returns the answers of a voter. It starts the goroutine that sends heartbeats to it.
func (c *leaderConfirmer) voterLocked(id raft.ServerID) *voterAnswers {
	v := c.voters[id]
	if v == nil {
		v = &voterAnswers{checkDue: make(chan struct{}, 1)}
		c.voters[id] = v
		// Owner: transport; ends when close closes quit.
		c.wg.Go(func() { c.sendHeartbeats(id, v) })
	}
	return v
}

// sendHeartbeats sends a heartbeat to a voter whenever a check needs one.
func (c *leaderConfirmer) sendHeartbeats(id raft.ServerID, v *voterAnswers) {
	for wait.For(c.quit, v.checkDue) {
		for c.sendHeartbeat(id, v) {
		}
	}
}

// sendHeartbeat sends a heartbeat if a check waits for this voter. It reports whether it must be
// called again, since a newer check may have begun or the heartbeat failed.
func (c *leaderConfirmer) sendHeartbeat(id raft.ServerID, v *voterAnswers) bool {
	c.mu.Lock()
	number := c.newestCheck
	req := &raft.AppendEntriesRequest{RPCHeader: c.header, Term: c.term}
	idle := c.waitingChecks == 0 || v.newestAnswer >= number && v.term == c.term
	c.mu.Unlock()
	if idle {
		return false
	}
	resp := new(raft.AppendEntriesResponse)
	if err := c.send(id, raft.ServerAddress(id), req, resp); err != nil || !resp.Success {
		c.wakeWaiting() // this member may have ceased to lead
		return wait.Sleep(c.quit, heartbeatRetryPause)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v.newestAnswer, v.term = number, req.Term
	c.answersChanged.Broadcast()
	return true
}

// ConfirmedIndex returns an index that covers every write that was acknowledged before the call.
// For that, a quorum confirms that this member leads. If it does not, ConfirmedIndex returns
// ErrNotLeader or ErrLeaderChanged.
func (n *Node) ConfirmedIndex(ctx context.Context) (uint64, error) {
	// raft's notice that this member ceased to lead may be late, and it may lead again by now. Then
	// it has not yet applied what another leader committed in between.
	term := n.raft.CurrentTerm()
	if !n.leading.Load() || n.leaderTerm.Load() != term {
		return 0, ErrNotLeader
	}
	// An entry of this term is applied, so the commit index is that of the cluster (Raft thesis,
	// 6.4). Entries that no FSM applies, such as the empty one of a new term, are below it.
	index := n.raft.CommitIndex()
	if n.transport.confirmer.confirm(ctx, n.newLeaderCheck(term)) != nil || n.raft.CurrentTerm() != term {
		return 0, ErrLeaderChanged
	}
	return index, nil
}

// StillLeads returns nil if this member leads, else ErrNotLeader. It needs no call if a quorum has
// answered something that was sent within the last half heartbeat timeout: these members elect no
// other leader for longer than that. After a pause of the process, or while the disk stalls, it
// asks them.
func (n *Node) StillLeads(ctx context.Context) error {
	check := n.newLeaderCheck(n.raft.CurrentTerm())
	if n.leading.Load() && check.stillLeads() && n.transport.countConfirmed(check.voters, time.Now().Add(-n.cfg.HeartbeatTimeout/2)) >= check.needed {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	if _, err := n.ConfirmedIndex(ctx); err != nil {
		return ErrNotLeader
	}
	return nil
}

// newLeaderCheck returns a check whether this member leads in term.
func (n *Node) newLeaderCheck(term uint64) leaderCheck {
	self := serverID(n.cfg.MemberID)
	check := leaderCheck{header: n.rpcHeader(), term: term, stillLeads: func() bool {
		return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term && !n.diskStalled()
	}}
	voters := 0
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID != self {
			check.voters = append(check.voters, s.ID)
		}
	}
	check.needed = voters/2 + 1 - (voters - len(check.voters)) // this member counts itself if it is a voter
	return check
}
