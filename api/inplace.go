package api

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"limpet/auth"
	"limpet/wire"
)

// InPlace handles the most frequent calls without a goroutine each: writes with small responses, and reads of
// one key. It only takes requests that pass all checks. The others go to the services, which have the errors
// and their order.
type InPlace struct {
	s     *Server
	reads readQueue
}

// NewInPlace adds handlers to g, with which s and calls must be registered. s must have Metrics. Run must run.
func NewInPlace(s *Server, g *wire.Server, calls *CallMetrics) *InPlace {
	p := &InPlace{s: s, reads: readQueue{wake: make(chan struct{}, 1)}}
	for name, handle := range map[string]func(placedCall, []byte) bool{
		pb.KV_Range_FullMethodName:       p.get,
		pb.KV_Put_FullMethodName:         placePut,
		pb.KV_DeleteRange_FullMethodName: placeDelete,
		pb.KV_Txn_FullMethodName:         placeTxn,
	} {
		m := &placedMethod{s: s, info: grpc.UnaryServerInfo{FullMethod: name}, metrics: calls.methods[name]}
		g.HandleInPlace(name, func(call *wire.Call, request []byte) bool {
			c := placedCall{call, m, s.metadataOf(call), time.Now()}
			return c.isAdmitted() && handle(c, request)
		})
	}
	return p
}

type placedMethod struct {
	s       *Server
	info    grpc.UnaryServerInfo
	metrics *methodMetrics
}

// callMetadata has what follows from the metadata of a call. Calls with the same headers share it.
type callMetadata struct {
	requests      prometheus.Counter // nil if the metadata is invalid
	requireLeader bool
	ended         context.Context // has the metadata and is canceled, so that nothing waits with it
}

func (s *Server) metadataOf(call *wire.Call) *callMetadata {
	if m, ok := (*call.Memo()).(*callMetadata); ok {
		return m
	}
	ctx, cancel := context.WithCancel(call.Context())
	cancel()
	m := &callMetadata{requireLeader: requiresLeader(ctx), ended: ctx}
	if version, err := clientVersion(ctx); err == nil {
		m.requests = s.cfg.Metrics.requestCounter("unary", version)
	}
	*call.Memo() = m
	return m
}

// placedCall is a call that is handled in place. Its methods do the work of the interceptors.
type placedCall struct {
	*wire.Call
	*placedMethod
	metadata *callMetadata
	began    time.Time // when the request was complete
}

func (c placedCall) isAdmitted() bool {
	s := c.s
	// A signature takes longer to check than many calls, which would wait for it.
	hasJWT := s.cfg.Login.JWT != nil && s.rules().Enabled()
	return c.metadata.requests != nil && !hasJWT && !s.refusesRequests() && (!c.metadata.requireLeader || s.cfg.Node.Leader() != 0)
}

// caller returns the user of the call. If this member does not know the token yet, that is an error.
func (c placedCall) caller() (auth.Caller, error) { return c.s.caller(c.metadata.ended) }

// countStart is called once it is certain that no service gets the call.
func (c placedCall) countStart() {
	c.metrics.startUnary()
	c.metadata.requests.Inc()
}

// countEnd is called before the answer is sent.
func (c placedCall) countEnd(req, resp any, err error) {
	if write := c.s.slow.entry(c.Context(), &c.info, c.began, req, resp, err); write != nil {
		// Owner: the log; ends when it has taken the lines. Other calls must not wait for that.
		go write()
	}
	c.metrics.endUnary(c.began, err)
}
