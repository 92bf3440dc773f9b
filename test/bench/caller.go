package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// The usual size of the input of a call.
const (
	usualKeys     = 10_000
	usualRequests = 300
	callValue     = 256 // bytes
)

const (
	// callWorkers is the number of requests that a caller has open at a time.
	callWorkers = 8
	// txnOps is the default of --max-txn-ops.
	txnOps = 128
)

// caller is the client of the row calls. It uses the last member, which is a follower in a cluster of three.
type caller struct {
	ctx     context.Context
	cluster *cluster
	member  *server
	conn    *grpc.ClientConn
	kv      pb.KVClient
	leases  pb.LeaseClient
	http    *http.Client

	scale    int
	keys     int // number of keys below a prefix that fill has written
	requests int // number of requests of a call that is repeated

	oldRev     int64         // a revision that a group's fill or a call's prepare has noted
	commandCPU time.Duration // of the commands that the current call has run
}

func newCaller(ctx context.Context, c *cluster, scale int) (*caller, error) {
	member := c.members[len(c.members)-1]
	conn, err := member.dial()
	if err != nil {
		return nil, err
	}
	return &caller{
		ctx: ctx, cluster: c, member: member, conn: conn, kv: pb.NewKVClient(conn), leases: pb.NewLeaseClient(conn),
		http:  &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callWorkers}},
		scale: scale, keys: usualKeys * scale, requests: usualRequests * scale,
	}, nil
}

func (c *caller) close() {
	c.conn.Close()
	c.http.CloseIdleConnections()
}

// repeat calls fn for each number below n, on several goroutines. It returns the first error.
func (c *caller) repeat(n int, fn func(i int) error) error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	for w := range callWorkers {
		wg.Go(func() { // ends after its part of the numbers, or when a worker fails
			for i := w; i < n && ctx.Err() == nil; i += callWorkers {
				if err := fn(i); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// repeated returns a call's function that sends the usual number of requests for the scale.
func repeated(request func(c *caller, i int) error) func(*caller) error {
	return func(c *caller) error {
		return c.repeat(c.requests, func(i int) error { return request(c, i) })
	}
}

var callValues = sync.OnceValue(func() []string { return values(callValue) })

// valueNumber returns one of a few random values.
func valueNumber(i int) []byte { return []byte(callValues()[i%len(callValues())]) }

// keyNumber returns a key whose name sorts by its number.
func keyNumber(prefix string, i int) []byte { return fmt.Appendf(nil, "%s%08d", prefix, i) }

func prefixEnd(prefix string) []byte { return []byte(clientv3.GetPrefixRangeEnd(prefix)) }

// anyKey returns a key of those that fill has written. Different numbers below c.keys give different keys.
func (c *caller) anyKey(prefix string, i int) []byte {
	const prime = 7919
	return keyNumber(prefix, i*prime%c.keys)
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

// putAll puts a key for each number of order, in full transactions. Pass selects other values.
func (c *caller) putAll(prefix string, order []int, pass int, lease int64) error {
	return c.repeat((len(order)+txnOps-1)/txnOps, func(batch int) error {
		txn := new(pb.TxnRequest)
		for _, i := range order[batch*txnOps : min((batch+1)*txnOps, len(order))] {
			put := &pb.PutRequest{Key: keyNumber(prefix, i), Value: valueNumber(i + pass), Lease: lease}
			txn.Success = append(txn.Success, putOp(put))
		}
		_, err := c.kv.Txn(c.ctx, txn)
		return err
	})
}

// fill puts c.keys keys in a random order, which is the same for each side.
func (c *caller) fill(prefix string, pass int) error {
	return c.putAll(prefix, rand.New(rand.NewPCG(4, uint64(pass))).Perm(c.keys), pass, 0)
}

// filled returns a function that calls fill.
func filled(prefix string) func(*caller) error {
	return func(c *caller) error { return c.fill(prefix, 0) }
}

// upTo returns the numbers below n in their order.
func upTo(n int) []int {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	return numbers
}

func (c *caller) revision() (int64, error) {
	resp, err := c.kv.Range(c.ctx, &pb.RangeRequest{Key: []byte("/")})
	return resp.GetHeader().GetRevision(), err
}

// expect returns err, or an error if an answer has another number of things than wanted.
func expect(things string, got, want int, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("got %d %s, want %d", got, things, want)
	}
	return err
}

// errorOf returns the error of a request whose answer needs no check.
func errorOf[T any](_ T, err error) error { return err }
