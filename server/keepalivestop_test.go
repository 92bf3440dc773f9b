package server

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// TestStopAnswersSingleKeepAlive sends renewals after a stop has ended the streams, and before the port is closed.
func TestStopAnswersSingleKeepAlive(t *testing.T) { simulate(t, testStopAnswersSingleKeepAlive) }

func testStopAnswersSingleKeepAlive(t *testing.T) {
	m := start(t, newConfig(t))
	leases := pb.NewLeaseClient(m.conn)
	mustDo(t, errorOf(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 1, TTL: 60})))
	open := func() pb.Lease_LeaseKeepAliveClient {
		stream, err := leases.LeaseKeepAlive(t.Context())
		mustDo(t, err)
		return stream
	}

	lasting := open()
	time.Sleep(5 * time.Second)
	justBefore := open()
	time.Sleep(time.Millisecond)
	m.streams.Stop()

	if _, err := lasting.Recv(); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("a lasting stream: got %v, want %v", err, rpctypes.ErrGRPCStopped)
	}
	for when, stream := range map[string]pb.Lease_LeaseKeepAliveClient{"just before": justBefore, "during": open()} {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}) // Recv returns the error
		if resp, err := stream.Recv(); resp.GetTTL() != 60 {
			t.Errorf("a keepalive that began %s the stop: got %v and %v, want the lease's TTL", when, resp, err)
		}
	}
}
