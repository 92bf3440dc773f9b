package raftfsm

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
	"limpet/raftfsm/transport"
	"limpet/raftfsm/witness/link"
)

const (
	// witnessIdleHeartbeat is the time between two heartbeats to a witness that is not needed.
	witnessIdleHeartbeat = 2 * time.Second
	// witnessTrimPause and witnessIdlePause are the least times between two new bases of a witness: if it has
	// entries that it can drop, and if it has none. Each base is a write to its disk.
	witnessTrimPause = 5 * time.Second
	witnessIdlePause = 5 * time.Minute
	// witnessBatchBytes bounds the entries of a batch before compression. A larger entry is sent alone.
	witnessBatchBytes = 256 << 10
)

// errWitnessRefused means that the witness is in another term, or does not have the entry before a batch.
var errWitnessRefused = errors.New("raftfsm: the witness has refused a request")

// errOtherHistory means that the witness's base, which was committed, is not in the leader's log.
var errOtherHistory = errors.New("it has entries that the nodes never had, or have lost: " +
	"start it with an empty data directory")

// witnessFeed sends the log to a witness during one term of this leader. It reads the log itself, so its batches do
// not depend on raft's calls. It sends entries only while the boards do not commit them alone. witness/DESIGN.md has
// the reasons.
type witnessFeed struct {
	node *Node
	log  witnessLog
	id   raft.ServerID
	term uint64
	peer *transport.Peer
	tick time.Duration // how often conditions are checked that no signal announces

	due      chan struct{} // of capacity 1; a value means that there may be something to send
	advanced chan struct{} // of capacity 1; a value means that match or the commit index has grown

	match        atomic.Uint64 // the witness has this leader's log up to here, as entries or as its base
	newerTerm    atomic.Uint64 // the witness's term if that is above term, else 0
	otherHistory atomic.Bool   // see errOtherHistory
	boardsAway   atomic.Bool   // too few boards answer to commit without the witness
	lastSent     atomic.Pointer[time.Time]

	// The fields below are only for the goroutine of run.
	inStep       bool      // the logs were compared, and no request has failed since
	base         uint64    // the newest base that the witness is known to have
	baseSet      time.Time // when this feed last tried to set one
	boardsStored uint64
	boardsMoved  time.Time // when the boards last had all entries, or stored more
	toldAway     bool      // boardsAway at the last heartbeat of run; only a heartbeat makes the witness watch its link
}

func newWitnessFeed(n *Node, id raft.ServerID, term uint64) *witnessFeed {
	return &witnessFeed{
		node: n, log: n.witness.log, id: id, term: term, peer: n.transport.Peer(id), tick: n.cfg.HeartbeatTimeout / 10,
		due: make(chan struct{}, 1), advanced: make(chan struct{}, 1), boardsMoved: time.Now(),
	}
}

func (f *witnessFeed) hasEnded() bool {
	return f.node.ctx.Err() != nil || !f.node.role.leadsIn(f.term) || !f.node.role.isWitness(f.id)
}

// wait returns after a value on c, or after a tick.
func (f *witnessFeed) wait(c chan struct{}) {
	wait.SleepOrWake(f.node.ctx.Done(), c, f.tick)
}

// answers reports whether raft may count the witness as reachable. raft uses that only to step down without a
// quorum. It would do so after one timeout, which a slow link with a batch on it does not allow.
func (f *witnessFeed) answers() bool {
	c, err := f.node.witness.link(f.id)
	return err == nil && c.Silence() < 2*f.node.cfg.HeartbeatTimeout && !c.Newest().Is(link.Failed) &&
		!f.otherHistory.Load() && !f.node.role.hasResigned()
}

// await returns nil when raft's call can be answered: when the witness has stored its entries, when they are
// committed without it, or when it is in a newer term. It does not fail while the witness is away, since raft
// would then pause for up to ten seconds.
func (f *witnessFeed) await(req *raft.AppendEntriesRequest) error {
	wait.Signal(f.due)
	for last := transport.LastIndexOf(req); !f.hasEnded(); f.wait(f.advanced) {
		switch {
		case f.newerTerm.Load() != 0:
			return nil
		case len(req.Entries) == 0: // the answer commits nothing
			if f.answers() || f.node.raft.LastIndex() > last {
				return nil
			}
		case last <= f.match.Load() || last <= f.node.raft.CommitIndex():
			return nil
		}
	}
	return transport.ErrDeposed
}

// boardProgress is what the voters with data achieve without the witness.
type boardProgress struct {
	enough bool   // the configuration has so many that they can be a quorum
	answer bool   // a quorum of them has answered just now
	stored uint64 // a quorum of them has the log up to here
}

func (f *witnessFeed) boards() boardProgress {
	n := f.node
	matches, answering := []uint64{n.raft.LastIndex()}, 1
	since := time.Now().Add(-4 * f.tick) // raft sends a heartbeat after two ticks at most
	for _, id := range n.role.otherVoters() {
		match, follows := n.transport.Peer(id).Following(f.term, since)
		if matches = append(matches, match); follows {
			answering++
		}
	}
	quorum := quorumOf(n.raft.GetConfiguration().Configuration())
	if len(matches) < quorum {
		return boardProgress{}
	}
	slices.Sort(matches)
	return boardProgress{true, answering >= quorum, matches[len(matches)-quorum]}
}

func (f *witnessFeed) run() {
	for !f.hasEnded() {
		switch sent, err := f.sendNext(); {
		case err != nil:
			f.inStep = false
			f.wait(nil)
		case !sent:
			f.wait(f.due)
		}
	}
}

// sendHeartbeats runs beside run, so that no batch waits for the answer to a heartbeat.
func (f *witnessFeed) sendHeartbeats() {
	for ; !f.hasEnded(); f.wait(nil) {
		pause := witnessIdleHeartbeat
		if !f.boards().answer {
			pause = 2 * f.tick
		}
		if last := f.lastSent.Load(); last == nil || time.Since(*last) >= pause {
			commit := link.Position(f.node.history.committed())
			began := time.Now()
			if f.call(link.Request{Op: link.Heartbeat, At: commit}) == nil { // exchange has recorded the outcome
				f.peer.NoteRoundTrip(time.Since(began))
			}
		}
	}
}

// sendNext sends the next request, if there is one.
func (f *witnessFeed) sendNext() (sent bool, err error) {
	c, err := f.node.witness.link(f.id)
	if err != nil {
		f.node.transport.NoteCall(f.id, time.Time{}, false, err)
		return false, err
	}
	if !f.inStep {
		return true, f.compareLogs(c)
	}

	// The commit index is read first. So if the boards have less, the witness has helped to commit.
	commit, match := max(f.node.Committed(), f.log.snaps.Index.Load()), f.match.Load()
	last, boards := f.node.raft.LastIndex(), f.boards()

	f.peer.SetMatch(f.term, max(match, commit))
	f.boardsAway.Store(!boards.answer)
	if boards.stored >= last || boards.stored > f.boardsStored {
		f.boardsStored, f.boardsMoved = boards.stored, time.Now()
	}

	needed := time.Since(f.boardsMoved) > 2*f.tick || !boards.answer || boards.stored < commit
	base := min(commit, boards.stored)
	if commit > match || !boards.enough {
		base = commit // it was committed without the witness, or no other board could need it
	}
	switch {
	case needed && commit > match:
		return true, f.setBase(base)
	case f.toldAway != f.boardsAway.Load():
		f.toldAway = !f.toldAway
		return true, f.call(link.Request{Op: link.Heartbeat})
	case base > f.base && base >= f.log.snaps.Index.Load() && time.Since(f.baseSet) > basePause(c):
		return true, f.setBase(base) // the term of an entry before the snapshot may not be known any more
	case needed && last > match:
		return true, f.sendBatch(c, commit, last)
	}
	return false, nil
}

func basePause(c *link.Client) time.Duration {
	if resp := c.Newest(); resp.LogBytes > 0 || resp.Is(link.Overflowed) {
		return witnessTrimPause
	}
	return witnessIdlePause
}

// compareLogs finds out up to where the witness has this leader's log.
func (f *witnessFeed) compareLogs(c *link.Client) error {
	// After the heartbeat, no older leader can change the witness's log.
	if err := f.call(link.Request{Op: link.Heartbeat}); err != nil {
		return err
	}
	resp, outline, err := c.Outline(f.node.ctx, link.Request{Op: link.Describe})
	if err != nil || resp.Term != f.term {
		return errors.Join(errWitnessRefused, err)
	}
	common, found, err := f.log.commonEntry(outline)
	if err != nil || !f.node.role.leadsIn(f.term) {
		return errors.Join(transport.ErrDeposed, err)
	}
	f.base = outline[0].Last
	f.otherHistory.Store(!found && f.base >= f.log.snaps.Index.Load())
	if f.otherHistory.Load() {
		return errOtherHistory // it would take all entries up to its base for ones that it has
	}
	f.noteMatch(common.Index)
	f.inStep = true
	return nil
}

func (f *witnessFeed) noteMatch(index uint64) {
	f.match.Store(index)
	wait.Signal(f.advanced)
}

func (f *witnessFeed) setBase(index uint64) error {
	f.baseSet = time.Now() // also if it fails, so that batches get their turn
	at, err := f.log.positionAt(index)
	if err == nil {
		err = f.call(link.Request{Op: link.SetBase, At: at})
	}
	if err == nil {
		f.base = index
		f.noteMatch(max(f.match.Load(), index))
	}
	return err
}

// sendBatch sends the entries after match, up to last at most.
func (f *witnessFeed) sendBatch(c *link.Client, commit, last uint64) error {
	head, entries, err := f.log.readBatch(f.match.Load(), last)
	if err != nil {
		return err
	}
	batch, err := link.Seal(f.node.cfg.Witnesses.EntryKeys()[0], head, entries)
	if err == nil {
		err = f.exchange(func() (link.Response, error) { return c.Append(f.node.ctx, f.term, commit, batch) })
	}
	if err == nil {
		f.noteMatch(head.Last.Index)
	}
	return err
}

// call sends a request as the leader of term. It may be called concurrently.
func (f *witnessFeed) call(req link.Request) error {
	req = req.With(link.Bypassed, !f.boardsAway.Load())
	req.Term = f.term
	return f.exchange(func() (link.Response, error) { return f.node.witness.call(f.node.ctx, f.id, req) })
}

// exchange calls send, and records the outcome. First it checks that this member still leads: only then is all that
// the caller has read from the log that of the leader of term.
func (f *witnessFeed) exchange(send func() (link.Response, error)) error {
	if !f.node.role.leadsIn(f.term) || f.node.role.hasResigned() {
		return transport.ErrDeposed
	}
	began := time.Now()
	f.lastSent.Store(&began)
	resp, err := send()
	if f.node.ctx.Err() != nil {
		return ErrStopped
	}
	f.node.transport.NoteCall(f.id, began, err == nil && resp.Is(link.OK), err)
	if err != nil || resp.Is(link.OK) {
		return err
	}
	if resp.Term > f.term {
		f.adoptTerm(resp.Term)
		f.newerTerm.Store(resp.Term)
		wait.Signal(f.advanced)
	}
	return errWitnessRefused
}

// adoptTerm makes this member a follower in a newer term. After an answer with such a term, hashicorp/raft steps down
// but keeps the old one, and a witness never calls to correct that. raft does take the term of a request for a vote.
// It refuses this one, since it names an empty log.
func (f *witnessFeed) adoptTerm(term uint64) {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(witnessAddress(f.id))}
	f.node.transport.CallSelf(&raft.RequestVoteRequest{RPCHeader: header, Term: term, LeadershipTransfer: true})
}
