package api

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/api/recipepb"
)

// errSessionExpired means that the lease has expired while the caller waited for a lock.
var errSessionExpired = status.Error(codes.Unknown, "mutex: session is expired")

type lockServer struct {
	recipepb.UnsafeLockServer
	queue waitQueue
}

// Lock implements recipepb.LockServer. It returns when the caller has the lock.
func (l *lockServer) Lock(ctx context.Context, r *recipepb.LockRequest) (*recipepb.LockResponse, error) {
	p, err := l.queue.join(ctx, r.Name, &pb.PutRequest{Lease: r.Lease, IgnoreValue: true})
	if err != nil {
		return nil, clientError(err)
	}

	header, err := l.queue.waitForTurn(ctx, r.Name, p)
	if err != nil {
		return nil, clientError(err)
	}
	return &recipepb.LockResponse{Header: header, Key: p.key}, nil
}

// Unlock implements recipepb.LockServer.
func (l *lockServer) Unlock(ctx context.Context, r *recipepb.UnlockRequest) (*recipepb.UnlockResponse, error) {
	resp, err := l.queue.kv().DeleteRange(ctx, &pb.DeleteRangeRequest{Key: r.Key})
	if err != nil {
		return nil, clientError(err)
	}
	return &recipepb.UnlockResponse{Header: resp.Header}, nil
}
