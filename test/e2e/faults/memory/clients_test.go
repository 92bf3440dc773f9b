package memory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	largestValue = 1_500_000
	largeValue   = 1_000_000
	// sharedConns is the number of connections on which clients that behave well make many calls.
	sharedConns = 20
	// siegeTime is how long stalled clients stay at least. A member cannot say that it has seen them all.
	siegeTime = 3 * time.Second
)

var (
	hotKey   = []byte("/hot")
	watchHot = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: hotKey, PrevKv: true}}}
	// failingTxn returns the value of hotKey, as Kubernetes' update does after a conflict.
	failingTxn = &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: hotKey, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: hotKey}}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: hotKey}}}},
	}
)

func TestLargePutsAtOnce(t *testing.T) {
	underLoad(t, func(l *load) {
		l.data.valueBytes = largestValue
		var mu sync.Mutex // guards l.want
		l.callAtOnce(50*l.times, 50*l.times, func(ctx context.Context, conn *grpc.ClientConn, i int) error {
			key, value := l.data.entry(i)
			if _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: key, Value: value}); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			l.want.add(key, value)
			return nil
		})
	})
}

func TestStalledPuts(t *testing.T) {
	underLoad(t, func(l *load) {
		put := encode(&pb.PutRequest{Key: hotKey, Value: valueOf(0, largestValue)})
		l.connectRaw(62*l.times, always(readsAll), func(c *rawConn) error {
			return c.call("KV/Put", put[:len(put)-1], false)
		})
	})
}

// TestWatchersThatDoNotRead has watchers that begin in the past, and then new events. One more watcher reads, and
// must get every event.
func TestWatchersThatDoNotRead(t *testing.T) {
	underLoad(t, func(l *load) {
		const events, valueBytes = 20, 600_000
		for i := range events {
			l.putHot(i, valueBytes)
		}
		fromStart := encode(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: hotKey, PrevKv: true, StartRevision: 1}}})
		ctx, cancel := context.WithTimeout(l.t.Context(), workDeadline)
		defer cancel()
		reader, err := openWatch(ctx, l.dial())
		must(l.t, err)
		l.connectRaw(110*l.times, stalled, func(c *rawConn) error { return c.call("Watch/Watch", fromStart, false) })
		for i := range events {
			must(l.t, awaitEvent(reader, l.putHot(i, valueBytes)))
		}
	})
}

func TestWatchersOfALargeValue(t *testing.T) {
	underLoad(t, func(l *load) {
		n := 100 * l.times
		l.putHot(0, largeValue)
		value := valueOf(1, largeValue)
		var opened atomic.Int64
		l.callAtOnce(n, sharedConns, func(ctx context.Context, conn *grpc.ClientConn, _ int) error {
			stream, err := openWatch(ctx, conn)
			if opened.Add(1) == int64(n) {
				if _, err := l.kv.Put(ctx, &pb.PutRequest{Key: hotKey, Value: value}); err != nil {
					return fmt.Errorf("put: %v", err) // not wrapped, so that it does not count as a refused watcher
				}
			}
			if err != nil {
				return err
			}
			return awaitEvent(stream, value)
		})
	})
}

func TestFailingTransactions(t *testing.T) {
	underLoad(t, func(l *load) {
		value := l.putHot(0, largeValue)
		l.callAtOnce(200*l.times, sharedConns, func(ctx context.Context, conn *grpc.ClientConn, _ int) error {
			resp, err := pb.NewKVClient(conn).Txn(ctx, failingTxn)
			if err != nil {
				return err
			}
			if resp.Succeeded || !bytes.Equal(resp.Responses[0].GetResponseRange().Kvs[0].Value, value) {
				return errors.New("the answer lacks the value")
			}
			return nil
		})
	})
}

func TestFailingTransactionsThatAreNotRead(t *testing.T) {
	underLoad(t, func(l *load) {
		l.putHot(0, largeValue)
		l.connectRaw(200*l.times, stalled, func(c *rawConn) error {
			return c.call("KV/Txn", encode(failingTxn), true)
		})
	})
}

// TestManyConnections has connections that are idle after one get, and others with a watch.
func TestManyConnections(t *testing.T) {
	underLoad(t, func(l *load) {
		var calls atomic.Int64
		l.connectRaw(6750*l.times, always(readsAll), func(c *rawConn) error {
			if calls.Add(1)%2 == 0 {
				return c.call("Watch/Watch", encode(watchHot), false)
			}
			return c.call("KV/Range", encode(&pb.RangeRequest{Key: hotKey}), true)
		})
		l.putHot(0, 100)
	})
}

// TestManyStreams has watches and stalled puts on one connection. The values have the size of a pod.
func TestManyStreams(t *testing.T) {
	underLoad(t, func(l *load) {
		watch, put := encode(watchHot), encode(&pb.PutRequest{Key: hotKey, Value: valueOf(0, 10_000)})
		l.connectRaw(1, always(opensNoWindow), func(c *rawConn) (err error) {
			for i := 0; i < 7400*l.times && err == nil; i++ {
				err = errors.Join(c.call("Watch/Watch", watch, false), c.call("KV/Put", put[:len(put)-1], false))
			}
			return err
		})
		l.putHot(0, 10_000)
	})
}

// TestLargeAnswersWithoutWindow has one client that asks for 40 MB twice: as one range, and key by key.
func TestLargeAnswersWithoutWindow(t *testing.T) {
	underLoad(t, func(l *load) {
		l.want, _ = fill(l.member, l.data, 40*mib*l.times/l.data.valueBytes)
		l.connectRaw(1, always(opensNoWindow), func(c *rawConn) error {
			err := c.call("KV/Range", encode(&pb.RangeRequest{Key: dataStart, RangeEnd: dataEnd}), true)
			for i := 0; i < l.want.keys && err == nil; i++ {
				key, _ := l.data.entry(i)
				err = c.call("KV/Range", encode(&pb.RangeRequest{Key: key}), true)
			}
			return err
		})
	})
}

// load is one member, and the clients that a test sets on it.
type load struct {
	*member
	size
	data v3Keys
	want contents // what was acknowledged of data
	raw  context.Context
	wg   sync.WaitGroup // the raw clients
}

// underLoad runs a test on one member. Then it checks that other clients are served while the raw ones stay, and
// that the member starts again with its data.
func underLoad(t *testing.T, test func(*load)) {
	atSizes(t, 128, func(t *testing.T, s size) {
		raw, disconnect := context.WithCancel(t.Context())
		l := &load{member: newMember(t, s, "member"), size: s, raw: raw,
			data: v3Keys{name: strconv.Itoa, valueBytes: 100_000}}
		defer l.wg.Wait()
		defer disconnect()
		start(l.member)
		test(l)
		for began := time.Now(); time.Since(began) < siegeTime; time.Sleep(siegeTime / 10) {
			l.checkServedUnderLoad()
		}
		disconnect()
		l.wg.Wait()
		restartTwice(func(when string) {
			if got, err := l.data.read(l.member); err != nil || got != l.want {
				t.Fatalf("data %s: got %+v, %v; want %+v", when, got, err, l.want)
			}
			l.checkServed(when)
		}, l.member)
	})
}

func (l *load) checkServed(when string) {
	l.t.Helper()
	if err := l.serveOther(); err != nil {
		l.t.Fatalf("another client %s: %v", when, err)
	}
}

// checkServedUnderLoad is like checkServed, but tries again after an error that the load excuses. While the calls of
// all other connections wait for the log, the member can only make room by closing the one that is between two calls.
func (l *load) checkServedUnderLoad() {
	l.t.Helper()
	err := l.serveOther()
	for began := time.Now(); l.excuses(err) && time.Since(began) < answerDeadline; {
		l.t.Logf("another client tries again after: %v", err)
		time.Sleep(siegeTime / 10)
		err = l.serveOther()
	}
	if err != nil {
		l.t.Fatalf("another client under the load: %v", err)
	}
}

// excuses reports whether err is a refusal or a closed connection under ten times the load. If the member has died,
// a later check fails.
func (l *load) excuses(err error) bool {
	return l.times > 1 && (isRefusal(err) || status.Code(err) == codes.Unavailable)
}

// serveOther returns an error unless a new client can put and get a value of 100 kB. As clientv3 does, it connects
// again if it is refused: while calls of other clients wait for the log, their connections are not closed for it.
func (m *member) serveOther() error {
	ctx, cancel := context.WithTimeout(m.t.Context(), answerDeadline)
	defer cancel()
	conn := m.dial()
	defer conn.Close()
	kv, put := pb.NewKVClient(conn), &pb.PutRequest{Key: []byte("/other"), Value: valueOf(0, 100_000)}
	if _, err := kv.Put(ctx, put, grpc.WaitForReady(true)); err != nil {
		return fmt.Errorf("put: %w", err)
	}
	resp, err := kv.Range(ctx, &pb.RangeRequest{Key: put.Key})
	if err != nil {
		return fmt.Errorf("get: %w", err)
	}
	if len(resp.Kvs) != 1 || !bytes.Equal(resp.Kvs[0].Value, put.Value) {
		return errors.New("get: the answer lacks the value")
	}
	return nil
}

// putHot sets hotKey to value number i, and returns the value. As clientv3 does, it waits for a connection.
func (l *load) putHot(i, valueBytes int) []byte {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), answerDeadline)
	defer cancel()
	value := valueOf(i, valueBytes)
	for {
		_, err := l.kv.Put(ctx, &pb.PutRequest{Key: hotKey, Value: value}, grpc.WaitForReady(true))
		// The member has closed the idle connection for others, and has not begun the put.
		isUnsent := status.Convert(err).Message() == "the connection is draining"
		if !isUnsent || l.times == 1 {
			must(l.t, err)
			return value
		}
	}
}

// callAtOnce makes n calls at the same time, on a number of connections. Under the plain load all must succeed.
// Under ten times the load the member may refuse calls and connections, but not all.
func (l *load) callAtOnce(n, conns int, call func(ctx context.Context, conn *grpc.ClientConn, i int) error) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), workDeadline)
	defer cancel()
	var all []*grpc.ClientConn
	for range conns {
		conn := l.dial()
		defer conn.Close()
		all = append(all, conn)
	}
	var refused atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for i := range n {
		group.Go(func() error {
			err := call(ctx, all[i%conns], i)
			if l.excuses(err) {
				refused.Add(1)
				return nil
			}
			return err
		})
	}
	must(l.t, group.Wait())
	l.t.Logf("%d of %d calls were refused", refused.Load(), n)
	if refused.Load() == int64(n) {
		l.t.Fatal("no call was served")
	}
}

func always(how manner) func(int) manner { return func(int) manner { return how } }

// stalled returns the two manners in which a client stalls, in turn.
func stalled(i int) manner { return []manner{opensNoWindow, readsNothing}[i%2] }

// connectRaw opens n connections, and calls send for each. It returns when all have sent, or after siegeTime if the
// member makes some wait. The member may close any of them.
func (l *load) connectRaw(n int, mannerOf func(i int) manner, send func(*rawConn) error) {
	l.t.Helper()
	var sending atomic.Int64
	for i := range n {
		c, err := dialRaw(l.raw, l.Client, i, mannerOf(i))
		if errors.Is(err, syscall.ECONNRESET) {
			continue
		}
		if err != nil {
			l.t.Fatalf("connection %d: %v", i, err)
		}
		sending.Add(1)
		l.wg.Go(func() { // ends with the connection at the latest
			_ = send(c)
			sending.Add(-1)
		})
	}
	for began := time.Now(); sending.Load() > 0 && time.Since(began) < siegeTime; {
		time.Sleep(10 * time.Millisecond)
	}
}

// openWatch returns a stream on which the member has created a watcher of hotKey.
func openWatch(ctx context.Context, conn *grpc.ClientConn) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(watchHot) // Recv returns the cause of an error
	resp, err := stream.Recv()
	if err == nil && resp.Canceled {
		err = status.Error(codes.ResourceExhausted, resp.CancelReason) // isRefusal judges the reason
	}
	return stream, err
}

// awaitEvent returns an error unless the next response has one event with this value.
func awaitEvent(stream pb.Watch_WatchClient, value []byte) error {
	resp, err := stream.Recv()
	if err != nil {
		return fmt.Errorf("wait for an event: %v", err) // not wrapped: a watcher that was created must not be refused
	}
	if len(resp.Events) != 1 || !bytes.Equal(resp.Events[0].Kv.Value, value) {
		return fmt.Errorf("got %d events, want one with the value; reason: %q", len(resp.Events), resp.CancelReason)
	}
	return nil
}
