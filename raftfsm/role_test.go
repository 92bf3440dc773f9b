package raftfsm

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/member/leadercall"
)

// heartbeatCatcher keeps the function by which raft takes heartbeats beside its main goroutine.
type heartbeatCatcher struct {
	*raft.InmemTransport
	handle func(raft.RPC)
}

func (c *heartbeatCatcher) SetHeartbeatHandler(handle func(raft.RPC)) { c.handle = handle }

// termHook calls before ahead of each write of the term 2.
type termHook struct {
	*raft.InmemStore
	before func()
}

func (h *termHook) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" && value == 2 {
		h.before()
	}
	return h.InmemStore.SetUint64(key, value)
}

// TestLeaderOfACandidate has a heartbeat that arrives after the order to take over, and before the new term. raft
// then names the old leader in the new term, and a write that went to it could not be sent again. Later another member
// wins that term. raft names it, but stays a candidate until its timer ends.
func TestLeaderOfACandidate(t *testing.T) {
	const self, oldLeader, winner = 1, 2, 3
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.LogOutput = serverID(self), io.Discard
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = time.Hour, time.Hour
	address, own := raft.NewInmemTransport(raft.ServerAddress(serverID(self)))
	_, others := raft.NewInmemTransport("others")
	others.Connect(address, own)

	calls := &heartbeatCatcher{InmemTransport: own}
	store := &termHook{raft.NewInmemStore(), func() {
		beat := &raft.AppendEntriesRequest{RPCHeader: headerOf(string(serverID(oldLeader))), Term: 1}
		calls.handle(raft.RPC{Command: beat, RespChan: make(chan raft.RPCResponse, 1)})
	}}
	var voters raft.Configuration
	for _, id := range []raft.ServerID{serverID(self), serverID(oldLeader), serverID(winner)} {
		voters.Servers = append(voters.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id)})
	}
	snapshots := raft.NewInmemSnapshotStore()
	must(raft.BootstrapCluster(cfg, store, store, snapshots, calls, voters))
	node, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, snapshots, calls)
	must(err)
	defer func() { must(node.Shutdown().Error()) }()
	r := &role{cfg: &Config{MemberID: self}, raft: node, calls: new(leadercall.Set)}
	r.told.Store(new(knownLeader))

	order := &raft.TimeoutNowRequest{RPCHeader: headerOf(string(serverID(oldLeader)))}
	must(others.TimeoutNow(cfg.LocalID, address, order, new(raft.TimeoutNowResponse)))
	for node.CurrentTerm() < 2 {
		time.Sleep(time.Millisecond)
	}
	if _, id := node.LeaderWithID(); id != serverID(oldLeader) {
		t.Fatalf("raft names the leader %q, so this test shows nothing", id)
	}
	if got := r.knownLeader(); got != (knownLeader{Term: 2}) {
		t.Errorf("got %+v, want no leader in term 2", got)
	}

	r.calls.NoteGuarded(2) // as the transport does at each call of a leader
	first := &raft.AppendEntriesRequest{RPCHeader: headerOf(string(serverID(winner))), Term: 2}
	must(others.AppendEntries(cfg.LocalID, address, first, new(raft.AppendEntriesResponse)))
	if got := r.knownLeader(); got != (knownLeader{Leader: winner, Term: 2}) {
		t.Errorf("as a %v: got %+v, want the winner of term 2", node.State(), got)
	}
}
