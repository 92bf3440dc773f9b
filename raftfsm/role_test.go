package raftfsm

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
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

// TestCandidateKnowsNoLeader has a heartbeat that arrives after the order to take over, and before the new term. raft
// then names the old leader in the new term, and a write that went to it could not be sent again.
func TestCandidateKnowsNoLeader(t *testing.T) {
	const self, leader = 1, 2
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
	leaderAddress, other := raft.NewInmemTransport(raft.ServerAddress(serverID(leader)))
	other.Connect(address, own)
	header := raft.RPCHeader{
		ProtocolVersion: cfg.ProtocolVersion, ID: []byte(serverID(leader)), Addr: []byte(leaderAddress),
	}

	calls := &heartbeatCatcher{InmemTransport: own}
	store := &termHook{raft.NewInmemStore(), func() {
		beat := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}
		calls.handle(raft.RPC{Command: beat, RespChan: make(chan raft.RPCResponse, 1)})
	}}
	voters := raft.Configuration{Servers: []raft.Server{
		{ID: serverID(self), Address: address}, {ID: serverID(leader), Address: leaderAddress},
	}}
	snapshots := raft.NewInmemSnapshotStore()
	must(raft.BootstrapCluster(cfg, store, store, snapshots, calls, voters))
	node, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, snapshots, calls)
	must(err)
	defer func() { must(node.Shutdown().Error()) }()

	order := &raft.TimeoutNowRequest{RPCHeader: header}
	must(other.TimeoutNow(cfg.LocalID, address, order, new(raft.TimeoutNowResponse)))
	for node.CurrentTerm() < 2 {
		time.Sleep(time.Millisecond)
	}
	if _, id := node.LeaderWithID(); id != serverID(leader) {
		t.Fatalf("raft names the leader %q, so this test shows nothing", id)
	}

	r := &role{cfg: &Config{MemberID: self}, raft: node}
	r.told.Store(new(knownLeader))
	if got := r.knownLeader(); got != (knownLeader{Term: 2}) {
		t.Errorf("got %+v, want no leader in term 2", got)
	}
}
