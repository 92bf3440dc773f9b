package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"limpet/internal/invariants"
	"limpet/internal/wait"
)

const (
	// smallAnswer is the size up to which a response may use the whole budget. Larger ones leave an eighth,
	// so that small ones need not wait for them.
	smallAnswer = 1 << 20
	// memoryTimeout limits how long a response waits until others are sent. Four lists of 100 MB take half of
	// it on a line of 100 Mbit/s.
	memoryTimeout = time.Minute
	// jsonWeight is how many bytes the gateway needs for each byte of a response: as received, decoded, and
	// as JSON in a buffer that doubles when it grows.
	jsonWeight = 6
)

// errMemoryUsed means that other responses have the memory that this one needs.
var errMemoryUsed = errors.New("api: the memory for answers is in use")

// memoryBudget is the memory that responses share: those that are being built, and those that clients have
// not read yet.
type memoryBudget struct {
	max int64
	// turn holds one: the response that may wait for memory while it has some. Two of them could wait for
	// each other.
	turn chan struct{}

	// mu guards the fields below.
	mu    sync.Mutex
	used  int64
	freed chan struct{} // closed when memory is released; nil if no response waits for that
}

func newMemoryBudget(max int64) *memoryBudget {
	return &memoryBudget{max: max, turn: make(chan struct{}, 1)}
}

// limitFor returns how much of the budget may be in use with a response of this size.
func (b *memoryBudget) limitFor(size int64) int64 {
	if size <= smallAnswer {
		return b.max
	}
	return b.max - b.max/8
}

// reserve reserves n bytes for a response, which then has size bytes. If others use the memory, it returns a
// channel that is closed when to try again.
func (b *memoryBudget) reserve(n, size int64) (freed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n <= b.limitFor(size) {
		b.used += n
		return nil
	}
	if b.freed == nil {
		b.freed = make(chan struct{})
	}
	return b.freed
}

func (b *memoryBudget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	invariants.AtMost("released memory <= reserved memory", n, b.used)
	b.used -= n
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}

// reservation reserves memory for one response. Only one goroutine may use it.
type reservation struct {
	budget  *memoryBudget
	ctx     context.Context
	mayWait bool  // it has memoryBudget.turn
	size    int64 // reserved so far

	// For a request of the JSON gateway, several times as much is reserved until the gateway has written the
	// response. httpRequest is the context of the HTTP request, or nil, and jsonBytes is the additional memory.
	requests    *gatewayRequests
	httpRequest context.Context
	jsonBytes   int64
}

// reserve reserves n bytes. The caller must release them.
func (c *reservation) reserve(n int64) error {
	if c.size == 0 && c.requests != nil {
		c.httpRequest = c.requests.contextOf(c.ctx)
	}
	cost := n * c.weight()
	if c.size += cost; c.size > c.budget.limitFor(c.size) {
		return c.tooLarge()
	}
	for {
		freed := c.budget.reserve(cost, c.size)
		if freed == nil {
			c.jsonBytes += cost - n
			return nil
		}
		if !c.mayWait {
			return errMemoryUsed
		}
		if !wait.For(c.ctx.Done(), freed) {
			return context.Cause(c.ctx)
		}
	}
}

// weight returns how many bytes are reserved for each byte of the response.
func (c *reservation) weight() int64 {
	if c.httpRequest == nil {
		return 1
	}
	return jsonWeight
}

// finish releases what was reserved for JSON: when the gateway has written the response, or at once if there
// is an error.
func (c *reservation) finish(err error) {
	if c.jsonBytes == 0 {
		return
	}
	if err != nil {
		c.budget.release(c.jsonBytes)
		return
	}
	context.AfterFunc(c.httpRequest, func() { c.budget.release(c.jsonBytes) })
}

func (c *reservation) tooLarge() error {
	return status.Error(codes.ResourceExhausted, fmt.Sprintf(
		"limpet: the answer is larger than the %d MiB that this member has memory for; ask for pages (etcdctl get --limit, clientv3 WithLimit with WithRange), or use RangeStream",
		c.budget.limitFor(c.size)/c.weight()>>20))
}

// errMemoryTimeout means that there was no memory for a response within memoryTimeout.
var errMemoryTimeout = status.Error(codes.ResourceExhausted,
	"limpet: clients have yet to read other large answers, which hold this member's memory for them; try again, ask for pages (etcdctl get --limit, clientv3 WithLimit with WithRange), or use RangeStream")

// withMemory runs build, which reserves memory for a response. If other responses use it up, build must
// release what it has, and runs again when it is its turn to wait.
func (s *Server) withMemory(ctx context.Context, build func(*reservation) error) error {
	b := s.memory
	run := func(ctx context.Context, waits bool) error {
		c := &reservation{budget: b, ctx: ctx, mayWait: waits, requests: &s.requests}
		err := build(c)
		c.finish(err)
		return err
	}
	err := run(ctx, false)
	if !errors.Is(err, errMemoryUsed) {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, memoryTimeout, errMemoryTimeout)
	defer cancel()
	select {
	case b.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-b.turn }()
	return run(ctx, true)
}

// Hold reserves n bytes for a response that is not sent by gRPC, until release is called.
func (s *Server) Hold(ctx context.Context, n int64) (release func(), err error) {
	err = s.withMemory(ctx, func(c *reservation) error { return c.reserve(n) })
	return func() { s.memory.release(n) }, err
}

// gatewayRequests has the HTTP requests that the gateway handles, by their numbers.
type gatewayRequests struct {
	last atomic.Uint64
	open sync.Map // string to context.Context
}

// requestKey is the metadata with the number of the gateway's request.
const requestKey = "limpet-request"

// add adds a request until ctx ends, and returns its number.
func (r *gatewayRequests) add(ctx context.Context) string {
	id := strconv.FormatUint(r.last.Add(1), 10)
	r.open.Store(id, ctx)
	context.AfterFunc(ctx, func() { r.open.Delete(id) })
	return id
}

func isFromGateway(call context.Context) bool {
	p, ok := peer.FromContext(call)
	return ok && p.Addr.Network() == gatewayNetwork
}

// contextOf returns the context of the HTTP request for which the gateway makes a call; nil if the call does
// not come from the gateway.
func (r *gatewayRequests) contextOf(call context.Context) context.Context {
	if !isFromGateway(call) {
		return nil
	}
	ids := metadata.ValueFromIncomingContext(call, requestKey)
	if len(ids) == 0 {
		return nil
	}
	ctx, ok := r.open.Load(ids[len(ids)-1]) // the gateway adds the last one
	if !ok {
		return nil
	}
	return ctx.(context.Context)
}

// GatewayMetadata returns the metadata that the gateway adds to its calls for r: the client's address, and
// the number of the request.
func (s *Server) GatewayMetadata(r *http.Request) metadata.MD {
	return metadata.Pairs(RemoteKey, r.RemoteAddr, requestKey, s.requests.add(r.Context()))
}
