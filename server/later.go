package server

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/api"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/server/admin"
	"limpet/server/peercall"
	"limpet/sqlstore"
)

// confirmTimeout limits how long a flush waits for the leader to confirm that the member is up to date. After that, the
// member writes what it has.
const confirmTimeout = 2 * time.Second

// laterParts has the parts that open after the member has begun to answer, in their order. Each is nil until it is
// open, and is stored once. A part that opens earlier finds them only here: it calls a method below, which says what
// the answer is meanwhile, or it gets the Load of one field.
type laterParts struct {
	store    atomic.Pointer[sqlstore.Store]
	node     atomic.Pointer[raftfsm.Node]
	replica  atomic.Pointer[replica]
	services atomic.Pointer[services] // stored when their background work runs
}

// isCaughtUp reports whether the member has applied everything that was committed before it started.
func (l *laterParts) isCaughtUp() bool {
	s := l.services.Load()
	return s != nil && wait.IsClosed(s.node.Ready())
}

// waitsForAuth is holdsClients for a member that has caught up. Until then, authentication may still arrive.
func (l *laterParts) waitsForAuth() bool {
	return l.isCaughtUp() && l.services.Load().holdsClients()
}

// revision returns that of the database, or 0 until it is open.
func (l *laterParts) revision() int64 {
	if store := l.store.Load(); store != nil {
		return store.Rev()
	}
	return 0
}

// clusterID must not be called before the replica is open.
func (l *laterParts) clusterID() uint64 { return l.replica.Load().clusterID() }

// revokeExpired returns an error until the services are built. The lessor then tries again.
func (l *laterParts) revokeExpired(ctx context.Context, id int64) error {
	if s := l.services.Load(); s != nil {
		return s.api.RevokeExpired(ctx, id)
	}
	return raftfsm.ErrStopped
}

// onStreamBroken implements peer.Config.OnStreamBroken.
func (l *laterParts) onStreamBroken(member uint64) {
	if s := l.services.Load(); s != nil {
		s.life.goUntilStop(func() { s.node.CampaignIfEnded(s.life.stopping, member, s.port.Refuses) })
	}
}

// serveImage sends the database of this member to another one.
func (l *laterParts) serveImage(ctx context.Context, index *wrapperspb.UInt64Value, w io.Writer) error {
	if s := l.services.Load(); s != nil {
		s.paceCall(ctx)
		return s.node.SendImage(ctx, index.Value, w)
	}
	return raftfsm.ErrStopped
}

// serveCurves gives the console of another member the points of this member's charts.
func (l *laterParts) serveCurves(context.Context, *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
	s := l.services.Load()
	if s == nil || s.console == nil {
		return nil, errors.New("the console of this member is off")
	}

	curves, err := s.console.Curves()
	return wrapperspb.Bytes(curves), err
}

// leaveCluster removes this member from its cluster for good. Then the member stops.
func (l *laterParts) leaveCluster(ctx context.Context) error {
	s := l.services.Load()
	if s == nil {
		return peercall.ErrInNoCluster
	}
	if len(s.node.Membership().Boards()) == 1 {
		return admin.ErrOnlyMember
	}

	_, err := s.api.RemoveMember(ctx, &pb.MemberRemoveRequest{ID: s.self})
	return err
}

// tryTurn is cluster.Member.TryTurn.
func (l *laterParts) tryTurn(ctx context.Context, limit time.Duration) (holder string, _ error) {
	s := l.services.Load()
	if s == nil {
		return "", peercall.ErrInNoCluster
	}
	return s.member.TryTurn(ctx, limit)
}

// endTurn is cluster.Member.EndTurn.
func (l *laterParts) endTurn(ctx context.Context) error {
	s := l.services.Load()
	if s == nil {
		return peercall.ErrInNoCluster
	}
	return s.member.EndTurn(ctx)
}

// flush writes everything that the member has in memory to its database.
func (l *laterParts) flush(ctx context.Context) error {
	s := l.services.Load()
	if s == nil {
		return peercall.ErrInNoCluster
	}

	confirm, cancel := context.WithTimeout(ctx, confirmTimeout)
	_ = s.api.LinearizableRead(confirm)
	cancel()
	return s.store.WaitDurable(ctx, s.store.Applied())
}

// whileLeading returns a handler of the peer port that calls fn if this member leads. Before the services are built,
// it does not lead either.
func whileLeading[Req, Resp any](
	l *laterParts, fn func(*api.Server, context.Context, Req) (Resp, error),
) func(context.Context, Req) (Resp, error) {
	return func(ctx context.Context, r Req) (none Resp, _ error) {
		s := l.services.Load()
		if s == nil || !s.node.Leading() {
			return none, raftfsm.ErrNotLeader
		}
		return fn(s.api, ctx, r)
	}
}
