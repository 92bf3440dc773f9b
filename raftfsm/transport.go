package raftfsm

import (
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errDiskStalled  = errors.New("raftfsm: the disk of this member has stalled")
	errNoAnswer     = errors.New("raftfsm: the member does not answer")
	errNoPreVote    = errors.New("raftfsm: the transport does not support pre-votes")
	errMissingEntry = errors.New("raftfsm: the log of this member ends before an entry that is to be sent")
)

// transport wraps raft's transport and adds what hashicorp/raft does not do:
//
//   - It records how far each member has come, and when it last answered.
//   - It sends commit hints, so that followers learn of a commit at once. raft sends a commit only
//     with the next entry, which may come much later (raft#282).
//   - It sends entries to the others while this leader's own disk writes them (Raft thesis,
//     10.2.1). raft does one after the other.
//   - It confirms for reads that a quorum still follows this leader.
//   - A heartbeat cannot change the term of a leader while that adds entries (raft#695).
//   - Members that were unreachable get their entries as soon as they answer.
//   - A leader whose disk has stalled sends nothing, so that the others elect another one. raft's
//     heartbeats do not wait for the disk (raft#503).
//   - This member can start an election at once.
type transport struct {
	raft.Transport
	local         raft.ServerAddress
	log           *slog.Logger
	diskStalled   func() bool
	isFollower    func(term uint64) bool // reports whether this member is a follower in term
	snapshotIndex func() uint64          // returns the index of this member's newest snapshot, 0 if it has none
	// Returns an error if the log has an entry above index that cannot be read.
	checkReadable func(index uint64) error
	rpcs          chan raft.RPC // calls for raft, from other members and from this one
	quit          chan struct{}
	wg            sync.WaitGroup
	confirmer     *leaderConfirmer
	heartbeats    sync.RWMutex // read-locked while a heartbeat is handled

	appendsSent, appendsReceived atomic.Uint64 // calls with entries or commits, without heartbeats

	mu          sync.Mutex // guards the fields below
	peers       map[raft.ServerID]*peerState
	interrupted bool // raft ends, so nothing may wait for a member
}

func newTransport(t raft.Transport, local raft.ServerAddress, diskStalled func() bool, isFollower func(uint64) bool, snapshotIndex func() uint64, checkReadable func(uint64) error, log *slog.Logger) *transport {
	wrapped := &transport{
		Transport: t, local: local, log: log, diskStalled: diskStalled, isFollower: isFollower, snapshotIndex: snapshotIndex, checkReadable: checkReadable,
		rpcs: make(chan raft.RPC, 1), quit: make(chan struct{}),
		peers: make(map[raft.ServerID]*peerState),
	}
	wrapped.confirmer = newLeaderConfirmer(wrapped)
	// Owner: Node; ends when close closes quit.
	wrapped.wg.Go(wrapped.passRPCs)
	return wrapped
}

// interrupt ends all waits for members. raft is about to end.
func (t *transport) interrupt() {
	t.mu.Lock()
	t.interrupted = true
	t.mu.Unlock()
	t.resetPeers()
}

// close returns when no call of another member is being handled any more. Then the stores that raft
// writes to may be closed.
func (t *transport) close() {
	t.interrupt()
	t.heartbeats.Lock()
	close(t.quit)
	t.heartbeats.Unlock()
	t.wg.Wait()
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

// LocalAddr implements raft.Transport. The address is the member's ID; the transport below finds
// out where the member is.
func (t *transport) LocalAddr() raft.ServerAddress { return t.local }

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, at raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	p := t.peer(id)
	if isHeartbeat(req) {
		if t.diskStalled() {
			return errDiskStalled
		}
		began := time.Now()
		err := t.Transport.AppendEntries(id, at, req, resp)
		t.noteContact(id, p, err)
		p.noteConfirmed(began, err == nil && resp.Success)
		return err
	}
	if slices.ContainsFunc(req.Entries, func(e *raft.Log) bool { return e.Term == 0 }) {
		return errMissingEntry // raftlog.Log.View has made it up (see there); such a leader is about to step down
	}
	// After failed calls, raft pauses for up to ten seconds, even if the member answers again. Here
	// its calls wait until a heartbeat is answered; heartbeats are sent without such pauses.
	if !p.awaitAnswer() {
		return errNoAnswer
	}
	if p.awaitEarlyAnswer(req) {
		*resp = raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term, LastLog: req.PrevLogEntry + uint64(len(req.Entries)), Success: true}
		return nil
	}
	for {
		if last, err := t.sendPart(id, at, p, req, resp); last || err != nil {
			return err
		}
	}
}

// sendPart sends the next part of req. last is true if no other part follows. raft puts up to
// maxAppendEntries entries into one request, whatever their size. A slow connection could not carry
// that in the time for one call, and the member would need memory for all of it.
func (t *transport) sendPart(id raft.ServerID, at raft.ServerAddress, p *peerState, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (last bool, err error) {
	p.calling <- struct{}{}
	defer func() { <-p.calling }()
	part := p.nextPart(req)
	err = t.sendAppend(id, at, p, part, resp)
	return !resp.Success || lastIndexOf(part) == lastIndexOf(req), err
}

// sendAppend makes the call and records its outcome. The caller has filled p.calling.
func (t *transport) sendAppend(id raft.ServerID, at raft.ServerAddress, p *peerState, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	switch {
	case t.diskStalled():
		return errDiskStalled
	case p.isInterrupted():
		return errNoAnswer
	}
	began := time.Now()
	t.appendsSent.Add(1)
	err := t.Transport.AppendEntries(id, at, req, resp)
	t.noteContact(id, p, err)
	p.noteConfirmed(began, err == nil && resp.Success)
	p.noteCallTime(time.Since(began), err)
	if err != nil {
		return err
	}
	p.noteAppend(req, resp)
	if len(req.Entries) > 0 {
		p.noteWriteTime(time.Since(began))
	}
	return nil
}

// AppendEntriesPipeline implements raft.Transport. Pipelines are not used: they are no faster on
// short connections, and have hung for others (raft#612).
func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// InstallSnapshot implements raft.Transport. The entries after the image stay in the log until the
// member has them.
func (t *transport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	p := t.peer(id)
	p.holdLog(req.LastLogIndex)
	t.log.Info("sending the whole database to a member: the log no longer has all entries that it needs", "member", string(id), "bytes", req.Size)
	err := t.Transport.InstallSnapshot(id, at, req, resp, data)
	t.noteContact(id, p, err)
	if err != nil || !resp.Success {
		p.releaseLog()
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	pre, ok := t.Transport.(raft.WithPreVote)
	if !ok {
		return errNoPreVote
	}
	return pre.RequestPreVote(id, at, req, resp)
}

// peer returns the state of a member, a new one at the first call.
func (t *transport) peer(id raft.ServerID) *peerState {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[id]
	if p == nil {
		p = newPeerState()
		p.interrupted = t.interrupted
		t.peers[id] = p
	}
	return p
}

// noteContact records the outcome of a call. It logs when a member stops answering, and when it
// answers again.
func (t *transport) noteContact(id raft.ServerID, p *peerState, err error) {
	switch changed := p.noteContact(err); {
	case !changed:
	case err != nil:
		t.log.Warn("a member does not answer", "member", string(id), "error", err)
	default:
		t.log.Info("a member answers again", "member", string(id))
	}
}

// countConfirmed returns how many of the members have followed this leader in answer to a call that
// was sent after since.
func (t *transport) countConfirmed(ids []raft.ServerID, since time.Time) (n int) {
	for _, id := range ids {
		p := t.peer(id)
		p.mu.Lock()
		if p.confirmedAt.After(since) {
			n++
		}
		p.mu.Unlock()
	}
	return n
}

// resetPeers clears what is only valid while this member leads. It is called when that begins or
// ends, and when raft ends.
func (t *transport) resetPeers() {
	t.confirmer.wakeWaiting()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.peers {
		p.reset(t.interrupted)
	}
}

// neededAbove returns the lowest index above which a member that gets a database still needs the
// log. ok is false if there is no such member.
func (t *transport) neededAbove() (index uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.peers {
		if i, held := p.heldAbove(); held && (!ok || i < index) {
			index, ok = i, true
		}
	}
	return index, ok
}

// fastestWriter returns the member that wrote its newest entries in the least time, and that time.
// id is empty if none answers.
func (t *transport) fastestWriter(ids []raft.ServerID) (id raft.ServerID, took time.Duration) {
	for _, i := range ids {
		p := t.peer(i)
		p.mu.Lock()
		ok, d := p.silentSince.IsZero() && p.writeTime > 0, p.writeTime
		p.mu.Unlock()
		if ok && (id == "" || d < took) {
			id, took = i, d
		}
	}
	return id, took
}

// startElection makes raft start an election, as it does when a leader hands over to this member.
func (t *transport) startElection(id raft.ServerID) {
	rpc := raft.RPC{
		Command: &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(t.local),
		}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case t.rpcs <- rpc:
	case <-t.quit:
	}
}
