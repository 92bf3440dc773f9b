package api

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"limpet/internal/wait"
	"limpet/txn"
)

// maxQueuedReads and maxPlacedGetBytes bound the memory of the reads that wait for the leader. Further reads,
// and those with larger requests, go to the service.
const (
	maxQueuedReads    = 4096
	maxPlacedGetBytes = 1 << 10
)

// placedGet is a read of the newest version of one key.
type placedGet struct {
	placedCall
	request pb.RangeRequest
}

func (p *InPlace) get(c placedCall, request []byte) bool {
	g := &placedGet{placedCall: c}
	r := &g.request
	if len(request) > maxPlacedGetBytes || proto.Unmarshal(request, r) != nil || checkRange(r) != nil ||
		len(r.RangeEnd) > 0 || r.Revision > 0 || r.KeysOnly || r.CountOnly || txn.HasRevisionFilters(r) {
		return false
	}
	if !r.Serializable && !p.s.cfg.Node.ReadsLocally() {
		return p.reads.add(g)
	}
	g.countStart()
	g.answer()
	return true
}

// answer answers a read for which this member is up to date.
func (g *placedGet) answer() {
	s, reading := g.s, time.Now()
	rules := s.rules()
	caller, err := g.caller()
	view := s.cfg.Store.View()
	row, inMemory := view.GetFromMemory(string(g.request.Key))
	if err != nil || s.admit(admission{request: &g.request, caller: caller}) != nil || rules != s.rules() ||
		!inMemory || row != nil && len(row.Value) > pieceBytes { // larger ones need a reservation
		g.answerOnGoroutine(true)
		return
	}
	resp := newMessage()
	defer freeMessage(resp)
	*resp = appendGetResponse(*resp, s.header(view.Rev()), row)
	s.cfg.Metrics.countRange(g.began, reading)
	g.countEnd(&g.request, resp, nil)
	g.ReplyEncoded(*resp)
}

// answerOnGoroutine answers a read that may have to wait for the leader, the disk or memory.
func (g *placedGet) answerOnGoroutine(upToDate bool) {
	started := g.Go(func(ctx context.Context) (resp any, err error) {
		if !upToDate {
			err = wireError(g.s.waitUpToDateSince(ctx, g.began))
		}
		if err == nil {
			resp, err = (&kvServer{s: g.s}).readRange(ctx, &g.request, g.began, (*wireResponse).appendRange)
		}
		g.countEnd(&g.request, resp, err)
		return resp, err
	})
	if !started {
		g.countEnd(&g.request, nil, context.Canceled)
	}
}

// readQueue has the linearizable reads that wait for Run.
type readQueue struct {
	wake chan struct{} // of capacity 1

	mu    sync.Mutex // guards reads
	reads []*placedGet
}

// add returns false if the queue is full.
func (q *readQueue) add(g *placedGet) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.reads) >= maxQueuedReads {
		return false
	}
	g.countStart()
	q.reads = append(q.reads, g)
	wait.Signal(q.wake)
	return true
}

// swap returns the reads, and goes on with the memory of empty.
func (q *readQueue) swap(empty []*placedGet) (reads []*placedGet) {
	q.mu.Lock()
	defer q.mu.Unlock()
	reads, q.reads = q.reads, empty
	return reads
}

// Run answers the linearizable reads of a member that must ask others, until ctx ends.
func (p *InPlace) Run(ctx context.Context) {
	var reads []*placedGet
	for wait.For(ctx.Done(), p.reads.wake) {
		if reads = p.reads.swap(reads[:0]); len(reads) > 0 {
			p.answerReads(ctx, reads)
			clear(reads)
		}
	}
}

// answerReads gets up to date once for all reads. If that takes long, each read goes on by itself, with its
// own deadline.
//
// Invariant: all of the reads have arrived before ReadIndex is called.
func (p *InPlace) answerReads(ctx context.Context, reads []*placedGet) {
	ctx, cancel := context.WithTimeout(ctx, p.s.cfg.ElectionTimeout)
	defer cancel()
	err := p.s.cfg.Node.ReadIndex(ctx)
	for _, g := range reads {
		if err == nil {
			g.answer()
		} else {
			g.answerOnGoroutine(false)
		}
	}
	for _, g := range reads {
		g.Flush()
	}
}
