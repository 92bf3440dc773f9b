package api

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/raftfsm"
)

func TestWhichCallOfTheLeaderIsRepeated(t *testing.T) {
	for _, c := range []struct {
		err               error
		renewal, addition bool
	}{
		{err: raftfsm.ErrNotLeader, renewal: true, addition: true},
		{err: raftfsm.ErrLeaderChanged, renewal: true},
		{err: raftfsm.ErrStopped, renewal: true},
		{err: rpctypes.ErrGRPCStopped, renewal: true},
		{err: status.Error(codes.Canceled, "grpc: the client connection is closing"), renewal: true},
		{err: context.DeadlineExceeded},
	} {
		renewal := mayRepeat(new(pb.LeaseKeepAliveRequest), c.err)
		addition := mayRepeat(new(pb.MemberAddRequest), c.err)
		if renewal != c.renewal || addition != c.addition {
			t.Errorf("after %v: got %t for a renewal and %t for a new member, want %t and %t",
				c.err, renewal, addition, c.renewal, c.addition)
		}
	}
}
