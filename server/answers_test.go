package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// startWithValues starts a member that may use 16 MiB for answers, and stores n values of 200 KiB.
func startWithValues(t *testing.T, n int) *member {
	t.Helper()
	cfg := newConfig(t)
	cfg.answerBytes = 16 << 20
	m := start(t, cfg)
	value := strings.Repeat("v", 200<<10)
	for i := range n {
		m.put(fmt.Sprintf("k%03d", i), value)
	}
	return m
}

var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// rangeAll returns a request for all keys.
func rangeAll() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}} }

// TestLargeListsWaitForEachOther checks that several large lists are all answered, although only one fits
// into the memory for answers at a time.
func TestLargeListsWaitForEachOther(t *testing.T) {
	const values = 50
	m := startWithValues(t, values)
	var wg sync.WaitGroup
	for i := range 6 {
		r := rangeAll()
		if i%2 == 1 {
			r.SortTarget, r.SortOrder = pb.RangeRequest_MOD, pb.RangeRequest_DESCEND
		}
		// Owner: this test; ends with the answer.
		wg.Go(func() {
			resp, err := m.kv.Range(t.Context(), r, anySize)
			if err != nil || len(resp.Kvs) != values || resp.Count != values || resp.Header.GetMemberId() == 0 {
				t.Errorf("one of several lists: got %d keys, count %d, header %v, error %v; want %d keys", len(resp.GetKvs()), resp.GetCount(), resp.GetHeader(), err, values)
			}
		})
	}
	wg.Wait()
}

// TestListBeyondTheMemoryForAnswers checks that requests whose answer does not fit into the memory for
// answers fail with a hint, and change nothing. Plain lists, pages and RangeStream still work.
func TestListBeyondTheMemoryForAnswers(t *testing.T) {
	const values = 90
	m := startWithValues(t, values)
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: rangeAll()}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("new"), Value: []byte("v")}}}
	descending := rangeAll()
	descending.SortOrder = pb.RangeRequest_DESCEND
	byValue := rangeAll()
	byValue.SortTarget, byValue.SortOrder, byValue.Limit = pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 1
	for _, c := range []struct {
		name string
		ask  func() error
	}{
		{"a range in descending order", func() error { _, err := m.kv.Range(t.Context(), descending, anySize); return err }},
		{"a range that is sorted by value", func() error { _, err := m.kv.Range(t.Context(), byValue, anySize); return err }},
		{"a transaction that reads", func() error {
			_, err := m.kv.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{all}}, anySize)
			return err
		}},
		{"a transaction that writes", func() error {
			_, err := m.kv.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{put, all}}, anySize)
			return err
		}},
		{"a deletion that returns what was there", func() error {
			_, err := m.kv.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}, anySize)
			return err
		}},
	} {
		err := c.ask()
		if text := status.Convert(err).Message(); status.Code(err) != codes.ResourceExhausted || !strings.Contains(text, "--limit") || !strings.Contains(text, "RangeStream") {
			t.Errorf("%s: got %v, want an error that names --limit and RangeStream", c.name, err)
		}
	}
	if code, body := m.postJSON("/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`); code != http.StatusTooManyRequests || !strings.Contains(body, "--limit") {
		t.Errorf("a range as JSON: got %d %.200s, want 429 and an error that names --limit", code, body)
	}

	count := rangeAll()
	count.CountOnly = true
	if resp, err := m.kv.Range(t.Context(), count); err != nil || resp.Count != values {
		t.Errorf("after the failed requests: got %d keys, %v; want %d", resp.GetCount(), err, values)
	}
	if resp, err := m.kv.Range(t.Context(), rangeAll(), anySize); err != nil || len(resp.Kvs) != values {
		t.Errorf("a plain list: got %d keys, %v; want %d", len(resp.GetKvs()), err, values)
	}
	page := rangeAll()
	page.Limit = 10
	if resp, err := m.kv.Range(t.Context(), page, anySize); err != nil || len(resp.Kvs) != 10 || !resp.More {
		t.Errorf("a page: got %d keys, more %v, %v; want 10 keys and more", len(resp.GetKvs()), resp.GetMore(), err)
	}
	if n := m.countStreamed(rangeAll()); n != values {
		t.Errorf("RangeStream: got %d keys, want %d", n, values)
	}
	if resp, err := m.kv.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil || resp.Deleted != values {
		t.Errorf("a deletion of all keys: got %v, %v", resp, err)
	}
}

// TestWatchBeyondTheMemoryForAnswers checks that a watcher with PrevKv gets a large deletion in one message,
// as with etcd, if it fits into the memory for answers. Otherwise its watch is canceled with a reason. A
// watcher that accepts fragments gets all events in both cases.
func TestWatchBeyondTheMemoryForAnswers(t *testing.T) {
	for values, whole := range map[int]bool{40: true, 90: false} {
		m := startWithValues(t, values)
		want := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
		inOne := m.watch(want, anySize)
		want.Fragment = true
		inParts := m.watch(want, anySize)
		if _, err := m.kv.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil {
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
func TestJSONListsShareTheMemory(t *testing.T) {
	m := startWithValues(t, 8)
	var wg sync.WaitGroup
	for range 6 {
		// Owner: this test; ends with the answer.
		wg.Go(func() {
			if code, body := m.postJSON("/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`); code != http.StatusOK || strings.Count(body, `"mod_revision"`) != 8 {
				t.Errorf("one of several lists: got status %d and %d bytes, want 8 keys", code, len(body))
			}
		})
	}
	wg.Wait()
}

func (m *member) postJSON(path, body string) (code int, answer string) {
	resp, err := http.Post(m.url("http", path), "application/json", strings.NewReader(body))
	if err != nil {
		m.t.Error(err)
		return 0, ""
	}
	defer func() { _ = resp.Body.Close() }()
	all, err := io.ReadAll(resp.Body)
	if err != nil {
		m.t.Error(err)
	}
	return resp.StatusCode, string(all)
}

// countStreamed returns the number of keys in the answer to a RangeStream.
func (m *member) countStreamed(r *pb.RangeRequest) (n int) {
	m.t.Helper()
	stream, err := m.kv.RangeStream(m.t.Context(), r, anySize)
	for err == nil {
		var resp *pb.RangeStreamResponse
		resp, err = stream.Recv()
		n += len(resp.GetRangeResponse().GetKvs())
	}
	if !errors.Is(err, io.EOF) {
		m.t.Error(err)
	}
	return n
}

// TestRangeStreamWithATarget checks that a RangeStream with a sort target and no sort order sorts the keys
// within each message, and returns all keys.
func TestRangeStreamWithATarget(t *testing.T) {
	m := start(t, newConfig(t))
	const n = 25
	for i := range n {
		m.put(fmt.Sprintf("k%02d", n-i), fmt.Sprintf("v%02d", i))
	}
	// The values sort like the revisions.
	for _, target := range []pb.RangeRequest_SortTarget{pb.RangeRequest_CREATE, pb.RangeRequest_VALUE} {
		for _, keysOnly := range []bool{false, true} {
			m.sortsEachMessage(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: target, KeysOnly: keysOnly}, n)
		}
	}
}

// sortsEachMessage checks that a RangeStream returns n keys, and that each message is sorted by
// CreateRevision.
func (m *member) sortsEachMessage(r *pb.RangeRequest, n int) {
	t := m.t
	t.Helper()
	stream, err := m.kv.RangeStream(t.Context(), r)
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

// TestV2ListBeyondTheMemoryForAnswers checks that a recursive list of v2 that does not fit into the memory
// for answers fails with a hint, and that one directory of it can still be listed.
func TestV2ListBeyondTheMemoryForAnswers(t *testing.T) {
	m := startWithValues(t, 0)
	value := url.Values{"value": {strings.Repeat("v", 200<<10)}}
	for i := range 30 {
		req, err := http.NewRequest(http.MethodPut, m.url("http", fmt.Sprintf("/v2/keys/dir%d/key", i)), strings.NewReader(value.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		resp, err := http.DefaultClient.Do(req)
		if err != nil || resp.StatusCode != http.StatusCreated {
			t.Fatalf("put %d: %v, %v", i, resp, err)
		}
		_ = resp.Body.Close()
	}
	if code, body := httpGet(t, m.url("http", "/v2/keys/?recursive=true")); code != http.StatusInternalServerError || !strings.Contains(body, "one directory at a time") {
		t.Errorf("all directories: got %d %.200s, want an error that says what to do", code, body)
	}
	if code, body := httpGet(t, m.url("http", "/v2/keys/dir7?recursive=true")); code != http.StatusOK || len(body) < 200<<10 {
		t.Errorf("one directory: got status %d and %d bytes, want its value", code, len(body))
	}
}
