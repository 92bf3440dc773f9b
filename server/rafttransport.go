package server

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"limpet/api/ops"
	"limpet/peer"
)

// raftPool is how many idle raft streams to a member are kept: for raft's replication, its heartbeats, entries that
// are sent ahead, questions before reads, and questions about progress.
const raftPool = 5

// raftStreams implements raft.StreamLayer.
type raftStreams struct{ *peer.StreamLayer }

// Dial implements raft.StreamLayer.
func (s raftStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.StreamLayer.Dial(string(address), timeout)
}

// countingTransport counts the databases that raft sends to members that are far behind. It also keeps closed streams
// from making an election fail.
type countingTransport struct {
	*raft.NetworkTransport
	images *ops.Images
}

// InstallSnapshot implements raft.Transport.
func (t countingTransport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if req.Size == 0 { // only an offer
		return t.NetworkTransport.InstallSnapshot(id, address, req, resp, data)
	}
	member, err := strconv.ParseUint(string(id), 16, 64)
	if err != nil {
		return fmt.Errorf("send a database snapshot to %q: %w", id, err)
	}
	sent := t.images.Send(member)
	err = t.NetworkTransport.InstallSnapshot(id, address, req, resp, data)
	sent(err == nil && resp.Success)
	return err
}

// AppendEntries implements raft.Transport. raft repeats its own calls. Those of term 1 are questions of raftfsm, such
// as the notice of a candidacy.
func (t countingTransport) AppendEntries(
	id raft.ServerID, at raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	call := func() error { return t.NetworkTransport.AppendEntries(id, at, req, resp) }
	if req.Term == 1 {
		return skipClosedStreams(call)
	}
	return call()
}

// TimeoutNow implements raft.Transport.
func (t countingTransport) TimeoutNow(
	id raft.ServerID, at raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return skipClosedStreams(func() error { return t.NetworkTransport.TimeoutNow(id, at, req, resp) })
}

// RequestVote implements raft.Transport.
func (t countingTransport) RequestVote(
	id raft.ServerID, at raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return skipClosedStreams(func() error { return t.NetworkTransport.RequestVote(id, at, req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t countingTransport) RequestPreVote(
	id raft.ServerID, at raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return skipClosedStreams(func() error { return t.NetworkTransport.RequestPreVote(id, at, req, resp) })
}

// skipClosedStreams repeats a call that raft makes only once. raft takes an idle stream without checking it, and all
// idle streams to a member that has restarted are closed. Each try drops one of them. A call that arrives twice does
// no harm: a vote is the same, and a second TimeoutNow only starts another election.
func skipClosedStreams(call func() error) error {
	err := call()
	for range raftPool {
		isClosed := errors.Is(err, net.ErrClosed) || errors.Is(err, io.EOF) ||
			errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
		if !isClosed {
			break
		}
		err = call()
	}
	return err
}
