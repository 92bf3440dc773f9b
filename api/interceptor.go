package api

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/api/recipepb"
	"limpet/internal/wait"
)

// maxMissingLeader is for how many election timeouts in a row this member must have had no leader before it
// ends or refuses calls that require one. Making them again costs more than waiting.
const maxMissingLeader = 3

// UnaryInterceptor checks the metadata of etcd's clients, and logs slow requests.
func (s *Server) UnaryInterceptor(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if _, err := s.admitArrival(ctx, "unary", !learnersAccept(req)); err != nil {
		return nil, err
	}
	began := time.Now().Add(s.cfg.Node.HoldTime(req)) // a held write is not a slow one
	resp, err := handler(ctx, req)
	s.slow.logIfSlow(ctx, info, began, req, resp, err)
	return resp, err
}

// refusesRequests reports whether this member refuses most requests, as etcd's learners do. A learner that
// joined by itself serves all requests like a voter, with the help of the leader, so that a new board can be
// used at once.
func (s *member) refusesRequests() bool {
	self := s.cfg.Node.Membership().Self
	return self != nil && self.Learner && !self.Auto
}

// learnersAccept reports whether a learner accepts a request: one that needs neither a quorum nor current
// data (etcd isRPCSupportedForLearner).
func learnersAccept(req any) bool {
	switch r := req.(type) {
	case *pb.StatusRequest:
		return true
	case *pb.RangeRequest:
		return r.Serializable
	}
	return false
}

// admitArrival admits a call that has arrived for a service. As in etcd, it counts the call also if the leader is
// missing. requireLeader is true if the client wants an error when there is no leader.
func (s *member) admitArrival(ctx context.Context, kind string, needsVoter bool) (requireLeader bool, err error) {
	a, version := readMetadata(ctx, needsVoter)
	if a.requireLeader {
		s.awaitLeader(ctx)
	}
	err = s.admit(a)

	counts := err == nil || errors.Is(err, rpctypes.ErrGRPCNoLeader)
	if counts && s.cfg.Metrics != nil {
		s.cfg.Metrics.requestCounter(kind, version).Inc()
	}
	return a.requireLeader, err
}

// awaitLeader returns when there is a leader, or when ctx ends. It gives up when open streams that require a leader
// are ended. So a member that has been cut off for a while does not wait at all.
func (s *member) awaitLeader(ctx context.Context) {
	latest := time.Now().Add(maxMissingLeader * s.cfg.ElectionTimeout) // Streams.Run ends before the last calls
	for s.cfg.Node.Leader() == 0 && s.missingLeader.Load() < maxMissingLeader {
		if time.Now().After(latest) || !wait.Sleep(ctx.Done(), retryInterval) {
			return
		}
	}
}

// Streams has the open streams, and unary calls that last as long. It ends them when the server stops. It
// also ends those that require a leader when there has been none for a while, and those that wait for events
// when this member is left behind. Keepalives and snapshots need no new entries, so they go on then.
type Streams struct {
	s *Server

	// mu guards open and stopped.
	mu      sync.Mutex
	open    map[*openStream]struct{}
	stopped bool
}

type openStream struct {
	cancel        context.CancelCauseFunc
	requireLeader bool
	needsEvents   bool
	// mayBeSingleUntil is set for a keepalive. Until then, it may be a client's single renewal.
	mayBeSingleUntil time.Time
}

// singleKeepAliveTime is how long a stream of keepalives counts as a single request. etcd's client does not repeat such
// a request after "server stopped", so a member that stops answers it, as it answers a put.
const singleKeepAliveTime = time.Second

func (o *openStream) endsAtStop() bool { return !time.Now().Before(o.mayBeSingleUntil) }

// errLeftBehind makes etcd's clients try another member.
var errLeftBehind = status.Error(codes.Unavailable,
	"limpet: this member has fallen behind the cluster; use another member, and see limpet doctor")

// NewStreams returns Streams for a server. Run must run.
func NewStreams(s *Server) *Streams {
	return &Streams{s: s, open: make(map[*openStream]struct{})}
}

// Interceptor does for streams what Server.UnaryInterceptor does for unary calls.
func (t *Streams) Interceptor(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	require, err := t.s.admitArrival(ss.Context(), "stream", info.FullMethod != pb.Maintenance_Snapshot_FullMethodName)
	if err != nil {
		return err
	}
	needsEvents := info.FullMethod == pb.Watch_Watch_FullMethodName ||
		info.FullMethod == recipepb.Election_Observe_FullMethodName
	stream := &openStream{requireLeader: require, needsEvents: needsEvents}
	if info.FullMethod == pb.Lease_LeaseKeepAlive_FullMethodName {
		stream.mayBeSingleUntil = time.Now().Add(singleKeepAliveTime)
	}

	ctx, done, err := t.add(ss.Context(), stream)
	if err != nil {
		return err
	}
	defer done()
	ss = &streamWithContext{ss, ctx}
	if request := t.s.requests.of(ctx); request != nil {
		ss = &gatewayStream{ss, request.written}
	}
	return handler(srv, ss)
}

// UnaryInterceptor adds calls that can last as long as streams: those that wait for a lock or an election.
func (t *Streams) UnaryInterceptor(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	switch req.(type) {
	case *recipepb.LockRequest, *recipepb.CampaignRequest:
	default:
		return handler(ctx, req)
	}
	ctx, done, err := t.AddWatch(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	return handler(ctx, req)
}

// AddWatch adds a call that waits for events, and returns its context. The caller must call done when the call ends.
func (t *Streams) AddWatch(ctx context.Context) (_ context.Context, done func(), err error) {
	return t.add(ctx, &openStream{needsEvents: true})
}

// add is AddWatch for any stream.
func (t *Streams) add(ctx context.Context, o *openStream) (_ context.Context, done func(), err error) {
	if o.needsEvents && t.s.cfg.Node.IsLeftBehind() {
		return nil, nil, errLeftBehind
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped && o.endsAtStop() {
		return nil, nil, rpctypes.ErrGRPCStopped
	}
	ctx, o.cancel = context.WithCancelCause(ctx)
	t.open[o] = struct{}{}
	return ctx, func() {
		t.mu.Lock()
		delete(t.open, o)
		t.mu.Unlock()
		o.cancel(nil)
	}, nil
}

type streamWithContext struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s *streamWithContext) Context() context.Context { return s.ctx }

// Run checks once per election timeout whether streams must end, until ctx ends.
func (t *Streams) Run(ctx context.Context) {
	for wait.Tick(ctx.Done(), t.s.cfg.ElectionTimeout) {
		if t.s.cfg.Node.IsLeftBehind() {
			t.end(errLeftBehind, func(o *openStream) bool { return o.needsEvents })
		}
		if t.s.cfg.Node.Leader() != 0 {
			t.s.missingLeader.Store(0)
			continue
		}
		if t.s.missingLeader.Add(1) >= maxMissingLeader {
			t.end(rpctypes.ErrGRPCNoLeader, func(o *openStream) bool { return o.requireLeader })
		}
	}
}

// Stop ends all streams and refuses new ones. Single keepalives go on until the gRPC server stops.
func (t *Streams) Stop() {
	t.mu.Lock()
	t.stopped = true
	t.mu.Unlock()
	t.end(rpctypes.ErrGRPCStopped, (*openStream).endsAtStop)
}

func (t *Streams) end(why error, which func(*openStream) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for o := range t.open {
		if which(o) {
			o.cancel(why)
		}
	}
}
