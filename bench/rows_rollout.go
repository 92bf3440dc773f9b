package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// rolloutClients is the number of clients that play the rollout phase.
const rolloutClients = 200

// rolloutRow measures the requests of the trace's rollout phase without pauses, while the API server's watches are
// open. Each client plays the phase again and again on keys of its own. The clients begin at different points of
// it, so that every window has the same mix of requests.
func rolloutRow(name string, members int) *row {
	clients := fmt.Sprintf("%d clients%s", rolloutClients, membersSuffix(members))
	r := &row{name: name, members: members, metrics: []metric{
		{id: name + ".rate", title: "requests/s of Kubernetes' rollout, " + clients, unit: "/s", floor: 1.8, aim: 2.3},
		{id: name + ".cpu", title: "server CPU per request of the rollout, " + clients, unit: "µs", isCost: true},
		{id: name + ".p99", title: "latency p99 in the rollout, " + clients, unit: "ms", isCost: true, secondary: true},
		{id: name + ".own", title: "load generator's CPU per request of the rollout, " + clients, unit: "µs",
			isCost: true, secondary: true},
	}}
	r.run = func(ctx context.Context, b *bench, r *row) error {
		return b.runRounds(ctx, r, func(ctx context.Context, s *side, round int) (sample, error) {
			return b.measureRollout(ctx, s, r, round)
		})
	}
	return r
}

func (b *bench) measureRollout(ctx context.Context, s *side, r *row, round int) (got sample, err error) {
	phase, err := recordedRollout()
	if err != nil {
		return nil, err
	}
	c, err := b.startEmptyCluster(ctx, s, r.members)
	if err != nil {
		return nil, err
	}
	defer func() { err = b.discard(c, err) }()
	conns := make([]*grpc.ClientConn, maxConns)
	for i := range conns {
		if conns[i], err = dial(c.members[i%r.members].address()); err != nil {
			return nil, err
		}
		defer conns[i].Close()
	}
	players, errs := make([]*rolloutPlayer, rolloutClients), make([]error, rolloutClients)
	var wg sync.WaitGroup
	for i := range players {
		players[i] = newRolloutPlayer(phase, i, conns[i%len(conns)])
		wg.Go(func() { errs[i] = players[i].writeState(ctx) }) // ends with its requests
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}

	watcher := newTraceClient(c.members[r.members-1].address()) // of three members, a follower
	defer watcher.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, request := range phase.watches {
		watcher.send(ctx, request)
	}
	f := &filledCluster{filling: filling{clients: rolloutClients}, cluster: c}
	got, err = b.measureRequests(ctx, f, r.name, round, func(ctx context.Context, worker, _ int) error {
		return players[worker].sendNext(ctx)
	})
	watched := watcher.takeAnswers()
	if err == nil && watched.events == 0 {
		err = errors.New("the watches got no events")
	}
	return got, errors.Join(err, watched.firstFailure)
}

// rolloutPhase holds the part of the trace in which a Deployment is created and updated.
type rolloutPhase struct {
	watches  []traceRequest  // from before the phase
	before   []traceRequest  // the earlier writes to keys that the phase uses
	requests []traceRequest  // without those that a timer sends: for progress and for the status
	created  map[string]bool // the keys that the phase creates
}

// recordedRollout returns the rollout phase. Callers must not change it.
var recordedRollout = sync.OnceValues(func() (*rolloutPhase, error) {
	t, err := recordedTrace()
	p := &rolloutPhase{created: map[string]bool{}}
	used := map[string]bool{}
	for _, r := range t.requests {
		if r.Redacted {
			r.Value, r.Redacted = []byte(values(r.Size)[0]), false
		}
		switch {
		case r.at() >= t.settle, r.Op == "progress", r.Op == "status":
		case r.at() >= t.rollout:
			p.requests, used[r.Key] = append(p.requests, r), true
			if r.Op == "create" && !r.Failed {
				p.created[r.Key] = true
			}
		case r.Op == "watch", r.Op == "unwatch":
			p.watches = append(p.watches, r)
		case r.isWrite():
			p.before = append(p.before, r)
		}
	}
	p.before = slices.DeleteFunc(p.before, func(r traceRequest) bool { return !used[r.Key] })
	return p, err
})

// stateAt returns the newest write of each key that exists before request number n.
func (p *rolloutPhase) stateAt(n int) map[string]traceRequest {
	state := map[string]traceRequest{}
	for _, r := range slices.Concat(p.before, p.requests[:n]) {
		switch {
		case !r.isWrite() || r.Failed:
		case r.Op == "delete":
			delete(state, r.Key)
		default:
			state[r.Key] = r
		}
	}
	return state
}

// rolloutPlayer is one client of the rollout.
type rolloutPlayer struct {
	phase  *rolloutPhase
	number int
	conn   *grpc.ClientConn // shared with other players
	client *traceClient     // remembers the revisions and the leases
	next   int              // counts the requests through all passes
}

func newRolloutPlayer(phase *rolloutPhase, number int, conn *grpc.ClientConn) *rolloutPlayer {
	p := &rolloutPlayer{phase: phase, number: number, conn: conn, client: newTraceClient(""),
		next: number * len(phase.requests) / rolloutClients}
	p.client.conns[0] = conn
	return p
}

// ownKey returns the player's key for a recorded one. Keys that the phase creates are new in each pass.
func (p *rolloutPlayer) ownKey(key string) string {
	dir, name := path.Split(key)
	if p.phase.created[key] {
		return fmt.Sprintf("%sc%03d-%d-%s", dir, p.number, p.next/len(p.phase.requests), name)
	}
	return fmt.Sprintf("%sc%03d-%s", dir, p.number, name)
}

// writeState writes the keys as they were before the player's first request. One lease stands for all that were
// granted until then.
func (p *rolloutPlayer) writeState(ctx context.Context) error {
	const ttl = int64(time.Hour / time.Second)
	lease, err := pb.NewLeaseClient(p.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: ttl})
	if err != nil {
		return err
	}
	for _, r := range p.phase.requests {
		if r.Lease != 0 {
			p.client.leases[r.Lease] = lease.ID
		}
	}
	var txn pb.TxnRequest
	for key, r := range p.phase.stateAt(p.next) {
		put := &pb.PutRequest{Key: []byte(p.ownKey(key)), Value: r.Value, Lease: p.client.leases[r.Lease]}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	resp, err := pb.NewKVClient(p.conn).Txn(ctx, &txn)
	if err != nil {
		return err
	}
	for _, op := range txn.Success {
		p.client.expected[string(op.GetRequestPut().Key)] = resp.Header.Revision
	}
	return nil
}

// sendNext sends the next request. It returns an error if a comparison has another result than in the recording.
func (p *rolloutPlayer) sendNext(ctx context.Context) error {
	r := p.phase.requests[p.next%len(p.phase.requests)]
	r.Conn, r.Key = 0, p.ownKey(r.Key)
	if r.End != "" {
		r.End = clientv3.GetPrefixRangeEnd(r.Key)
	}
	p.next++
	ctx = context.WithoutCancel(ctx) // otherwise all players would contend for the mutex of their common context
	if !r.isWrite() {
		return p.client.call(ctx, r)
	}
	ctx, cancel := context.WithTimeout(ctx, traceTimeout)
	defer cancel()
	resp, err := pb.NewKVClient(p.conn).Txn(ctx, p.client.txn(r))
	if err != nil {
		return err
	}
	if resp.Succeeded == r.Failed {
		return fmt.Errorf("%s %s: the comparison was %t, unlike in the recording", r.Op, r.Key, resp.Succeeded)
	}
	p.client.noteTxn(r, resp, 0)
	return nil
}
