package stories

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	callTimeout = 2 * time.Second
	// maxPause is the longest pause of a client between two calls.
	maxPause = 600 * time.Millisecond
	keyCount = 3
)

// The keys of the clients are in this range.
var firstKey, keysEnd = []byte("k"), []byte("l")

// recorder makes the calls of all clients, and keeps them for checkHistory.
type recorder struct {
	mu      sync.Mutex // guards the fields below
	calls   []call
	values  int       // number of values that were handed out
	highest int64     // revision, in any answer
	written time.Time // when the newest write began that was acknowledged
}

// writtenSince reports whether a write has succeeded that began at t or later.
func (r *recorder) writtenSince(t time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.written.Before(t)
}

// do makes a call at a board, and returns it with its answer.
func (r *recorder) do(ctx context.Context, b *board, c call) call {
	began := time.Now()
	r.mu.Lock()
	c.member, c.after = b.name, r.highest
	if c.kind != get {
		r.values++
		c.value = fmt.Sprint("v", r.values)
	}
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c.answered = send(ctx, pb.NewKVClient(b.conn), &c) == nil

	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, c)
	r.highest = max(r.highest, c.rev)
	if c.answered && c.kind != get && began.After(r.written) {
		r.written = began
	}
	return c
}

// send sets the fields of c that have the answer, unless it returns an error.
func send(ctx context.Context, kv pb.KVClient, c *call) error {
	write := &pb.PutRequest{Key: []byte(c.key), Value: []byte(c.value)}
	switch c.kind {
	case put:
		resp, err := kv.Put(ctx, write)
		c.rev = resp.GetHeader().GetRevision()
		return err
	case swap:
		resp, err := kv.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{
				Key: write.Key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: c.expect},
			}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: write}}},
		})
		c.rev, c.refused = resp.GetHeader().GetRevision(), err == nil && !resp.Succeeded
		return err
	}
	resp, err := kv.Range(ctx, &pb.RangeRequest{Key: firstKey, RangeEnd: keysEnd})
	c.rev, c.seen = resp.GetHeader().GetRevision(), make(map[string]version)
	for _, kv := range resp.GetKvs() {
		c.seen[string(kv.Key)] = versionOf(kv)
	}
	return err
}

func versionOf(kv *mvccpb.KeyValue) version {
	return version{string(kv.Key), string(kv.Value), kv.ModRevision}
}

// runClient makes random calls at one board until ctx ends.
func (r *recorder) runClient(ctx context.Context, b *board, random *rand.Rand) {
	var seen map[string]version
	for sleep(ctx, upTo(random, maxPause)) {
		key := fmt.Sprint("k", random.IntN(keyCount))
		kind := []callKind{put, swap, get, get}[random.IntN(4)]
		if c := r.do(ctx, b, call{kind: kind, key: key, expect: seen[key].rev}); c.answered && kind == get {
			seen = c.seen
		}
	}
}

// watcher follows the changes of the keys.
type watcher struct {
	mu      sync.Mutex // guards changes
	changes []version
}

// run watches at a board until ctx ends. If the stream breaks, it resumes after the last change that it has.
func (w *watcher) run(ctx context.Context, b *board) {
	for w.follow(ctx, b) != nil && sleep(ctx, maxPause) {
		continue
	}
}

func (w *watcher) follow(ctx context.Context, b *board) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(b.conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: firstKey, RangeEnd: keysEnd, StartRevision: w.newest() + 1}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	for err == nil {
		var resp *pb.WatchResponse
		resp, err = stream.Recv()
		w.mu.Lock()
		for _, e := range resp.GetEvents() {
			w.changes = append(w.changes, versionOf(e.Kv))
		}
		w.mu.Unlock()
	}
	return err
}

// newest returns the revision of the last change; 0 if there was none.
func (w *watcher) newest() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.changes) == 0 {
		return 0
	}
	return w.changes[len(w.changes)-1].rev
}

// sleep returns false if ctx ends before d has passed.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func upTo(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d)))
}
