package api_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/server"
	"limpet/test/testbed/membertest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// startWithValues starts a member that may use 8 MiB for answers, and stores n values of 100 KiB.
func startWithValues(t *testing.T, network *sim.Network, n int, changes ...func(*server.Config)) *membertest.Member {
	t.Helper()
	cfg := membertest.Config(t, network)
	cfg.AnswerBytes = 8 << 20
	for _, change := range changes {
		change(&cfg)
	}
	m := membertest.Start(t, cfg)
	value := strings.Repeat("v", 100<<10)
	for i := range n {
		m.Put(fmt.Sprintf("k%03d", i), value)
	}
	return m
}

var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// rangeAll returns a request for all keys.
func rangeAll() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}} }

// deleteAll returns a request to delete all keys.
func deleteAll(prevKV bool) *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: prevKV}
}

// TestLargeListsWaitForEachOther checks that several large lists are all answered, although only one fits
// into the memory for answers at a time.
func TestLargeListsWaitForEachOther(t *testing.T) { sim.Run(t, testLargeListsWaitForEachOther) }

func testLargeListsWaitForEachOther(t *testing.T, network *sim.Network) {
	const values = 50
	m := startWithValues(t, network, values)
	var wg sync.WaitGroup
	for i := range 6 {
		r := rangeAll()
		if i%2 == 1 {
			r.SortTarget, r.SortOrder = pb.RangeRequest_MOD, pb.RangeRequest_DESCEND
		}
		// Owner: this test; ends with the answer.
		wg.Go(func() {
			resp, err := m.KV.Range(t.Context(), r, anySize)
			if err != nil || len(resp.Kvs) != values || resp.Count != values || resp.Header.GetMemberId() == 0 {
				t.Errorf("one of several lists: got %d keys, count %d, header %v, error %v; want %d keys", len(resp.GetKvs()), resp.GetCount(), resp.GetHeader(), err, values)
			}
		})
	}
	wg.Wait()
}

// TestListBeyondTheMemoryForAnswers checks that requests whose answer does not fit into the memory for
// answers fail with a hint, and change nothing. Plain lists, pages and RangeStream still work.
func TestListBeyondTheMemoryForAnswers(t *testing.T) { sim.Run(t, testListBeyondTheMemoryForAnswers) }

func testListBeyondTheMemoryForAnswers(t *testing.T, network *sim.Network) {
	const values = 90
	m := startWithValues(t, network, values)
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: rangeAll()}}
	descending := rangeAll()
	descending.SortOrder = pb.RangeRequest_DESCEND
	byValue := rangeAll()
	byValue.SortTarget, byValue.SortOrder, byValue.Limit = pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 1
	if page, err := m.KV.Range(t.Context(), byValue, anySize); len(page.GetKvs()) != 1 || !page.More {
		t.Errorf("a page of one key that is sorted by value: got %d keys, %v", len(page.GetKvs()), err)
	}
	byValue.Limit = 0
	for _, c := range []struct {
		name string
		ask  func() error
	}{
		{"a range in descending order", func() error {
			_, err := m.KV.Range(t.Context(), descending, anySize)
			return err
		}},
		{"a range that is sorted by value", func() error {
			_, err := m.KV.Range(t.Context(), byValue, anySize)
			return err
		}},
		{"a transaction that reads", func() error {
			_, err := m.KV.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{all}}, anySize)
			return err
		}},
	} {
		err := c.ask()
		if text := status.Convert(err).Message(); status.Code(err) != codes.ResourceExhausted || !strings.Contains(text, "--limit") || !strings.Contains(text, "RangeStream") {
			t.Errorf("%s: got %v, want an error that names --limit and RangeStream", c.name, err)
		}
	}
	code, body := postJSON(t, m, "/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`)
	if code != http.StatusTooManyRequests || !strings.Contains(body, "--limit") {
		t.Errorf("a range as JSON: got %d %.200s, want 429 and an error that names --limit", code, body)
	}

	count := rangeAll()
	count.CountOnly = true
	if resp, err := m.KV.Range(t.Context(), count); err != nil || resp.Count != values {
		t.Errorf("after the failed requests: got %d keys, %v; want %d", resp.GetCount(), err, values)
	}
	if resp, err := m.KV.Range(t.Context(), rangeAll(), anySize); err != nil || len(resp.Kvs) != values {
		t.Errorf("a plain list: got %d keys, %v; want %d", len(resp.GetKvs()), err, values)
	}
	page := rangeAll()
	page.Limit = 10
	if resp, err := m.KV.Range(t.Context(), page, anySize); err != nil || len(resp.Kvs) != 10 || !resp.More {
		t.Errorf("a page: got %d keys, more %v, %v; want 10 keys and more", len(resp.GetKvs()), resp.GetMore(), err)
	}
	if n := countStreamed(t, m, rangeAll()); n != values {
		t.Errorf("RangeStream: got %d keys, want %d", n, values)
	}
	if resp, err := m.KV.DeleteRange(t.Context(), deleteAll(false)); err != nil || resp.Deleted != values {
		t.Errorf("a deletion of all keys: got %v, %v", resp, err)
	}
}

// TestWatchBeyondTheMemoryForAnswers checks that a watcher with PrevKv gets a large deletion in one message,
// as with etcd. With grpc-go's server it must fit into the memory for answers. Otherwise the watch is canceled with a
// reason. A watcher that accepts fragments gets all events in any case.
func TestWatchBeyondTheMemoryForAnswers(t *testing.T) { sim.Run(t, testWatchBeyondTheMemoryForAnswers) }

func testWatchBeyondTheMemoryForAnswers(t *testing.T, network *sim.Network) {
	for _, c := range []struct {
		server string
		values int
		whole  bool
	}{{"wire", 90, true}, {"classic", 40, true}, {"classic", 90, false}} {
		values, whole := c.values, c.whole
		m := startWithValues(t, network, values, func(cfg *server.Config) { cfg.GRPCServer = c.server })
		want := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
		inOne := m.Watch(want, anySize)
		want.Fragment = true
		inParts := m.Watch(want, anySize)
		if _, err := m.KV.DeleteRange(t.Context(), deleteAll(false)); err != nil {
			t.Fatal(err)
		}
		n := 0
		for more := true; more; {
			resp, err := inParts.Recv()
			if err != nil || resp.Canceled {
				t.Fatalf("%d values in fragments: got %v, %v after %d values", values, resp, err, n)
			}
			n += withPrevious(resp)
			more = resp.Fragment
		}
		if n != values {
			t.Errorf("in fragments: got %d values, want %d", n, values)
		}
		resp, err := inOne.Recv()
		if err != nil {
			t.Fatalf("%d values in one message: %v", values, err)
		}
		switch n := withPrevious(resp); {
		case whole && n != values:
			t.Errorf("in one message: got %d values, cancel reason %q; want %d values", n, resp.CancelReason, values)
		case !whole && (n != 0 || !resp.Canceled || !strings.Contains(resp.CancelReason, "WithFragment")):
			t.Errorf("more than fits into the memory: got %d values, canceled %v, reason %q; want a reason that names WithFragment", n, resp.Canceled, resp.CancelReason)
		}
	}
}

// withPrevious returns the number of events that have a previous value.
func withPrevious(resp *pb.WatchResponse) (n int) {
	for _, e := range resp.Events {
		if len(e.PrevKv.GetValue()) > 0 {
			n++
		}
	}
	return n
}

// TestJSONListsShareTheMemory checks that several lists in JSON are all answered. JSON takes several times
// the memory until the client has received it.
func TestJSONListsShareTheMemory(t *testing.T) { sim.Run(t, testJSONListsShareTheMemory) }

func testJSONListsShareTheMemory(t *testing.T, network *sim.Network) {
	m := startWithValues(t, network, 8)
	var wg sync.WaitGroup
	for range 6 {
		// Owner: this test; ends with the answer.
		wg.Go(func() {
			code, body := postJSON(t, m, "/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`)
			if code != http.StatusOK || strings.Count(body, `"mod_revision"`) != 8 {
				t.Errorf("one of several lists: got status %d and %d bytes, want 8 keys", code, len(body))
			}
		})
	}
	wg.Wait()
}

func postJSON(t *testing.T, m *membertest.Member, path, body string) (code int, answer string) {
	resp, err := m.HTTP.Post(m.URL(path), "application/json", strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return 0, ""
	}
	defer func() { _ = resp.Body.Close() }()
	all, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Error(err)
	}
	return resp.StatusCode, string(all)
}

// countStreamed returns the number of keys in the answer to a RangeStream.
func countStreamed(t *testing.T, m *membertest.Member, r *pb.RangeRequest) (n int) {
	t.Helper()
	stream, err := m.KV.RangeStream(t.Context(), r, anySize)
	for err == nil {
		var resp *pb.RangeStreamResponse
		resp, err = stream.Recv()
		n += len(resp.GetRangeResponse().GetKvs())
	}
	if !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	return n
}

// TestRangeStreamWithATarget checks that a RangeStream with a sort target and no sort order sorts the keys
// within each message, and returns all keys.
func TestRangeStreamWithATarget(t *testing.T) { sim.Run(t, testRangeStreamWithATarget) }

func testRangeStreamWithATarget(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	const n = 25
	for i := range n {
		m.Put(fmt.Sprintf("k%02d", n-i), fmt.Sprintf("v%02d", i))
	}
	// The values sort like the revisions.
	for _, target := range []pb.RangeRequest_SortTarget{pb.RangeRequest_CREATE, pb.RangeRequest_VALUE} {
		for _, keysOnly := range []bool{false, true} {
			r := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: target, KeysOnly: keysOnly}
			sortsEachMessage(t, m, r, n)
		}
	}
}

// sortsEachMessage checks that a RangeStream returns n keys, and that each message is sorted by
// CreateRevision.
func sortsEachMessage(t *testing.T, m *membertest.Member, r *pb.RangeRequest, n int) {
	t.Helper()
	stream, err := m.KV.RangeStream(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	var keys int
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		kvs := resp.GetRangeResponse().GetKvs()
		if !slices.IsSortedFunc(kvs, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) }) {
			t.Errorf("%v: a message is not sorted: %v", r, kvs)
		}
		if slices.ContainsFunc(kvs, func(kv *mvccpb.KeyValue) bool { return (len(kv.Value) == 0) != r.KeysOnly }) {
			t.Errorf("%v: got %v, want values unless KeysOnly is set", r, kvs)
		}
		keys += len(kvs)
	}
	if keys != n {
		t.Errorf("%v: got %d keys, want %d", r, keys, n)
	}
}

// TestClassicServerSendsUncompressed checks that grpc-go sends the bytes that count as memory for answers.
func TestClassicServerSendsUncompressed(t *testing.T) { sim.Run(t, testClassicServerSendsUncompressed) }

func testClassicServerSendsUncompressed(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	cfg.GRPCServer = "classic"
	m := membertest.Start(t, cfg)
	m.Put("k", strings.Repeat("v", 1<<20))
	if _, err := m.KV.Range(t.Context(), rangeAll(), grpc.UseCompressor("gzip")); err != nil {
		t.Fatal(err)
	}
	testtime.Until(t, "a megabyte to be counted as sent", func() bool {
		return m.Metric("etcd_network_client_grpc_sent_bytes_total") > 1<<20
	})
}

// TestListThatJustFits checks that a list needs no more memory for being sent in parts.
func TestListThatJustFits(t *testing.T) { sim.Run(t, testListThatJustFits) }

func testListThatJustFits(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	cfg.AnswerBytes = 4 << 20
	m := membertest.Start(t, cfg)
	for i := range 5 {
		m.Put(fmt.Sprint(i), strings.Repeat("v", 600<<10))
	}
	if resp, err := m.KV.Range(t.Context(), rangeAll()); err != nil || len(resp.Kvs) != 5 {
		t.Errorf("got %d keys, %v, want 5", len(resp.GetKvs()), err)
	}
}

// TestRefusedListHoldsNoRows checks that a large list delays no compaction if it is refused after it was read,
// because permissions have changed meanwhile.
func TestRefusedListHoldsNoRows(t *testing.T) { sim.Run(t, testRefusedListHoldsNoRows) }

func testRefusedListHoldsNoRows(t *testing.T, network *sim.Network) {
	m := startWithValues(t, network, 66)
	rev := m.Put("last", "")
	m.EnableAuth()
	ctx, cancel := context.WithDeadline(m.As("root"), testtime.Deadline())
	defer cancel()
	release := holdMemory(ctx, t, m)
	listed := make(chan error, 1)
	// Owner: this test; ends with the answer.
	go func() { listed <- membertest.ErrorOf(m.KV.Range(ctx, rangeAll(), anySize)) }()
	time.Sleep(time.Second) // the list waits for memory, after its permission was checked
	_, err := pb.NewAuthClient(m.Conn).RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "new"})
	membertest.Must(t, err)
	release()
	if err := <-listed; !errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) {
		t.Fatalf("the list: got %v, want the error that the permissions have changed", err)
	}
	if _, err := m.KV.Compact(ctx, &pb.CompactionRequest{Revision: rev, Physical: true}); err != nil {
		t.Error(err)
	}
}

// holdMemory asks for all keys and does not read the answer, which keeps its memory until release is called.
func holdMemory(ctx context.Context, t *testing.T, m *membertest.Member) (release func()) {
	t.Helper()
	// With a fixed window, the client receives at most one window of an answer that the test does not read.
	conn := m.Connect(grpc.WithStaticStreamWindowSize(64 << 10))
	ctx, release = context.WithCancel(ctx)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{}, pb.KV_Txn_FullMethodName)
	membertest.Must(t, err)
	list := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: rangeAll()}}
	membertest.Must(t, stream.SendMsg(&pb.TxnRequest{Success: []*pb.RequestOp{list}}))
	if header, _ := stream.Header(); header == nil {
		t.Fatalf("the list that is to hold memory: %v", stream.RecvMsg(new(pb.TxnResponse)))
	}
	return release
}
