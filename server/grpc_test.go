package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"limpet/testtime"
)

type kvResponse interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// randomKVCall makes the call that seed stands for. Most are of the kinds that are handled in place.
func (m *member) randomKVCall(ctx context.Context, seed uint64) (kvResponse, error) {
	r := rand.New(rand.NewPCG(seed, 16))
	rare := func() bool { return r.IntN(10) == 0 }
	rarely := func(n int64) int64 { return n * (r.Int64N(10) / 9) }
	key := []byte([]string{"", "a", "a", "b", "b", "c", "c", "d"}[r.IntN(8)])
	end := []byte("z")[:rarely(1)]
	get := &pb.RangeRequest{Key: key, RangeEnd: end, Revision: rarely(r.Int64N(90) - 5), Limit: rarely(1), Serializable: rare(),
		KeysOnly: rare(), CountOnly: rare(), MinModRevision: rarely(50), SortOrder: pb.RangeRequest_SortOrder(rarely(r.Int64N(4)))}
	put := &pb.PutRequest{Key: key, Value: make([]byte, r.IntN(1<<r.IntN(19))), PrevKv: r.IntN(2) == 0, Lease: rarely(7), IgnoreValue: rare()}
	var opts []grpc.CallOption
	if rare() {
		opts = append(opts, grpc.UseCompressor("gzip"))
	}
	if rare() {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader, rpctypes.MetadataClientAPIVersionKey, "3.5")
	}
	switch r.IntN(6) {
	case 0, 1:
		return m.kv.Range(ctx, get, opts...)
	case 2, 3:
		return m.kv.Put(ctx, put, opts...)
	case 4:
		return m.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: put.PrevKv}, opts...)
	}
	return m.kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, TargetUnion: &pb.Compare_Version{}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}[rarely(1):],
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: get}}},
	}, opts...)
}

var callCounters = regexp.MustCompile(`(?m)^(grpc_server_\w+_(total|count)|etcd_server_client_requests_total|etcd_mvcc_\w+_total|etcd_server_r\w+_duration_seconds_count)\b.*$`)

// TestBothGRPCServersAgree checks that the same calls give the same answers, events and metrics with both
// values of --grpc-server.
func TestBothGRPCServersAgree(t *testing.T) {
	var answers [2][]proto.Message
	var texts [2][]string
	for i, kind := range []string{grpcWire, grpcClassic} {
		cfg := newConfig(t)
		cfg.GRPCServer, cfg.Metrics, cfg.MaxRequestBytes = kind, "extensive", 128<<10
		m := start(t, cfg)
		if _, classic := m.grpc.(*grpc.Server); classic != (kind == grpcClassic) {
			t.Fatalf("--grpc-server=%s: got a %T", kind, m.grpc)
		}
		for seed := range uint64(500) {
			resp, err := m.randomKVCall(t.Context(), seed)
			if h := resp.GetHeader(); h != nil {
				h.ClusterId, h.MemberId, h.RaftTerm = h.ClusterId-m.clusterID(), h.MemberId-m.dir.Identity().Member(), h.RaftTerm-m.node.Term()
			}
			answers[i], texts[i] = append(answers[i], resp), append(texts[i], fmt.Sprint(seed, err))
		}
		_, metrics := httpGet(t, m.url("http", "/metrics"))
		texts[i] = append(texts[i], callCounters.FindAllString(metrics, -1)...)

		events := m.watch(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("z"), StartRevision: 1, PrevKv: true})
		for rev := int64(0); rev < m.store.Rev(); {
			resp, err := events.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range resp.Events {
				answers[i], rev = append(answers[i], e), e.Kv.ModRevision
			}
		}
	}
	if len(answers[0]) != len(answers[1]) || len(texts[0]) != len(texts[1]) {
		t.Fatalf("got %d answers and %d texts, with grpc-go %d and %d", len(answers[0]), len(texts[0]), len(answers[1]), len(texts[1]))
	}
	for i, got := range answers[0] {
		if want := answers[1][i]; !proto.Equal(got, want) {
			t.Errorf("answer %d: got %.300v, with grpc-go %.300v", i, got, want)
		}
	}
	for i, got := range texts[0] {
		if want := texts[1][i]; got != want {
			t.Errorf("got %s, with grpc-go %s", got, want)
		}
	}
	if !slices.ContainsFunc(texts[0], func(s string) bool { return strings.HasPrefix(s, "grpc_server_handling_seconds_count") }) {
		t.Error("the metrics of calls were not compared")
	}
}

// TestSharedReadsAreUpToDate checks that reads that share a question to the leader see what another member has
// acknowledged before.
func TestSharedReadsAreUpToDate(t *testing.T) {
	members := sharedThree(t)
	var wg sync.WaitGroup
	for client := range 12 {
		// Owner: this test; ends after its rounds.
		wg.Go(func() {
			key := fmt.Appendf(nil, "shared reads %d", client)
			for round := range 20 {
				put, err := members[(client+round)%3].kv.Put(t.Context(), &pb.PutRequest{Key: key})
				if err != nil {
					t.Error(err)
					return
				}
				got, err := members[(client+round+1)%3].kv.Range(t.Context(), &pb.RangeRequest{Key: key})
				if err != nil || len(got.Kvs) != 1 || got.Kvs[0].ModRevision != put.Header.Revision {
					t.Errorf("got %v, %v, want revision %d", got, err, put.Header.Revision)
				}
			}
		})
	}
	wg.Wait()
}

// stalledLog takes no line about a slow request until it is closed.
type stalledLog chan struct{}

func (l stalledLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "request stats") {
		<-l
	}
	return len(line), nil
}

// TestWritesGoOnWhileTheLogStalls checks that the state machine does not wait for the log of slow requests.
func TestWritesGoOnWhileTheLogStalls(t *testing.T) {
	cfg, log := newConfig(t), make(stalledLog)
	defer close(log)
	cfg.SlowRequest = time.Nanosecond
	s, err := Start(t.Context(), cfg, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	m := connect(t, s)
	ctx, cancel := context.WithDeadline(t.Context(), testtime.Deadline())
	defer cancel()
	for range 3 {
		if _, err := m.kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
	}
}

// TestClassicServerSendsUncompressed checks that grpc-go sends the bytes that count as memory for answers.
func TestClassicServerSendsUncompressed(t *testing.T) {
	cfg := newConfig(t)
	cfg.GRPCServer = grpcClassic
	m := start(t, cfg)
	m.put("k", strings.Repeat("v", 1<<20))
	if _, err := m.kv.Range(t.Context(), rangeAll(), grpc.UseCompressor("gzip")); err != nil {
		t.Fatal(err)
	}
	testtime.Until(t, "a megabyte to be counted as sent", func() bool { return m.metrics.Traffic.Sent.Load() > 1<<20 })
}

// TestListThatJustFits checks that a list needs no more memory for being sent in parts.
func TestListThatJustFits(t *testing.T) {
	cfg := newConfig(t)
	cfg.answerBytes = 4 << 20
	m := start(t, cfg)
	for i := range 5 {
		m.put(fmt.Sprint(i), strings.Repeat("v", 600<<10))
	}
	if resp, err := m.kv.Range(t.Context(), rangeAll()); err != nil || len(resp.Kvs) != 5 {
		t.Errorf("got %d keys, %v, want 5", len(resp.GetKvs()), err)
	}
}

// TestRefusedListHoldsNoRows checks that a large list delays no compaction if it is refused after it was read,
// because permissions have changed meanwhile.
func TestRefusedListHoldsNoRows(t *testing.T) {
	m := startWithValues(t, 40)
	enableAuth(t, m)
	users := pb.NewAuthClient(m.conn)
	root, err := users.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: "pw"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithDeadline(metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, root.Token), testtime.Deadline())
	defer cancel()
	// The list waits for memory after its permission was checked. If the role comes first, try again.
	for role := 0; !errors.Is(err, rpctypes.ErrGRPCAuthOldRevision); role++ {
		release, failed := m.api.Hold(ctx, 14<<20)
		if failed != nil {
			t.Fatal(failed)
		}
		listed := make(chan error, 1)
		// Owner: this test; ends with the answer.
		go func() { listed <- errorOf(m.kv.Range(ctx, rangeAll(), anySize)) }()
		if _, failed = users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: fmt.Sprint(role)}); failed != nil {
			t.Fatal(failed)
		}
		release()
		err = <-listed
	}
	if _, err := m.kv.Compact(ctx, &pb.CompactionRequest{Revision: m.store.Rev(), Physical: true}); err != nil {
		t.Error(err)
	}
}
