package api

import (
	"context"
	"sync"
	"time"
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"limpet/api/recipepb"
	"limpet/internal/wait"
)

// maxMissingLeader is for how many election timeouts in a row this member must have had no leader before it
// ends streams that require one. Opening them again costs more than waiting.
const maxMissingLeader = 3

// UnaryInterceptor checks the metadata of etcd's clients, and logs slow requests.
func (s *Server) UnaryInterceptor(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if s.refusesRequests() && !learnersAccept(req) {
		return nil, rpctypes.ErrGRPCNotSupportedForLearner
	}
	if _, err := s.checkMetadata(ctx, "unary"); err != nil {
		return nil, err
	}
	began := time.Now()
	resp, err := handler(ctx, req)
	s.slow.logIfSlow(ctx, info, began, req, resp, err)
	return resp, err
}

// refusesRequests reports whether this member refuses most requests, as etcd's learners do. A learner that
// joined by itself serves all requests like a voter, with the help of the leader, so that a new board can be
// used at once.
func (s *Server) refusesRequests() bool {
	self := s.cfg.Node.Membership().Self
	return self != nil && self.Learner && !self.Auto
}

// isLearner reports whether this member has no vote.
func (s *Server) isLearner() bool {
	self := s.cfg.Node.Membership().Self
	return self != nil && self.Learner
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

// checkMetadata checks the metadata of a request. requireLeader is true if the client wants an error when
// there is no leader.
func (s *Server) checkMetadata(ctx context.Context, kind string) (requireLeader bool, err error) {
	version, err := clientVersion(ctx)
	if err != nil {
		return false, err
	}
	if s.cfg.Metrics != nil {
		s.cfg.Metrics.requestCounter(kind, version).Inc()
	}
	if requireLeader = requiresLeader(ctx); requireLeader && s.cfg.Node.Leader() == 0 {
		return true, rpctypes.ErrGRPCNoLeader
	}
	return requireLeader, nil
}

// clientVersion returns the version of etcd's API that the client names.
func clientVersion(ctx context.Context) (string, error) {
	// Looking up a key is much cheaper than copying all metadata.
	switch v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey); {
	case len(v) == 0:
		return "unknown", nil
	case utf8.ValidString(v[0]):
		return v[0], nil
	}
	return "", rpctypes.ErrGRPCInvalidClientAPIVersion
}

func requiresLeader(ctx context.Context) bool {
	v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

// Streams has the open streams, and unary calls that last as long. It ends them when the server stops. It
// also ends those that require a leader when there has been none for a while.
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
}

// NewStreams returns Streams for a server. Run must run.
func NewStreams(s *Server) *Streams {
	return &Streams{s: s, open: make(map[*openStream]struct{})}
}

// Interceptor does for streams what Server.UnaryInterceptor does for unary calls.
func (t *Streams) Interceptor(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if t.s.refusesRequests() && info.FullMethod != pb.Maintenance_Snapshot_FullMethodName {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	require, err := t.s.checkMetadata(ss.Context(), "stream")
	if err != nil {
		return err
	}
	ctx, done, err := t.add(ss.Context(), require)
	if err != nil {
		return err
	}
	defer done()
	return handler(srv, &streamWithContext{ss, ctx})
}

// UnaryInterceptor adds calls that can last as long as streams: those that wait for a lock or an election.
func (t *Streams) UnaryInterceptor(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	switch req.(type) {
	case *recipepb.LockRequest, *recipepb.CampaignRequest:
	default:
		return handler(ctx, req)
	}
	ctx, done, err := t.add(ctx, false)
	if err != nil {
		return nil, err
	}
	defer done()
	return handler(ctx, req)
}

// add adds a stream, and returns its context. The caller must call done when the stream ends.
func (t *Streams) add(ctx context.Context, requireLeader bool) (_ context.Context, done func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return nil, nil, rpctypes.ErrGRPCStopped
	}
	ctx, cancel := context.WithCancelCause(ctx)
	o := &openStream{cancel, requireLeader}
	t.open[o] = struct{}{}
	return ctx, func() {
		t.mu.Lock()
		delete(t.open, o)
		t.mu.Unlock()
		cancel(nil)
	}, nil
}

type streamWithContext struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s *streamWithContext) Context() context.Context { return s.ctx }

// Run checks once per election timeout whether there is a leader, until ctx ends.
func (t *Streams) Run(ctx context.Context) {
	ticker := time.NewTicker(t.s.cfg.ElectionTimeout)
	defer ticker.Stop()
	missing := 0
	for wait.For(ctx.Done(), ticker.C) {
		if t.s.cfg.Node.Leader() != 0 {
			missing = 0
			continue
		}
		if missing++; missing >= maxMissingLeader {
			t.end(rpctypes.ErrGRPCNoLeader, func(o *openStream) bool { return o.requireLeader })
		}
	}
}

// Stop ends all streams and refuses new ones.
func (t *Streams) Stop() {
	t.mu.Lock()
	t.stopped = true
	t.mu.Unlock()
	t.end(rpctypes.ErrGRPCStopped, func(*openStream) bool { return true })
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
