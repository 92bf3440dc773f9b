package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/internal/memory"
)

const (
	// leastCredit is the least memory that a response waits for, so that most need to wait only once.
	leastCredit = 4 * pieceBytes
	// memoryTimeout limits how long a response waits until others are sent. Four lists of 100 MB take half of
	// it on a line of 100 Mbit/s.
	memoryTimeout = time.Minute
	// jsonWeight is how many bytes the gateway needs for each byte of a response: as received, decoded, and
	// as JSON in a buffer that doubles when it grows.
	jsonWeight = 6
)

// errMemoryUsed means that other responses have the memory that this one needs.
var errMemoryUsed = errors.New("api: the memory for answers is in use")

// reservation reserves memory for one response. Only one goroutine may use it.
type reservation struct {
	hold   *memory.Hold
	size   int64 // reserved so far
	plain  int64 // size without the weight
	credit int64 // bytes of hold that the response has waited for, and not reserved yet

	// For a request of the JSON gateway, several times as much is reserved until the gateway has written the
	// response. httpRequest is the context of the HTTP request, or nil, and jsonBytes is the additional memory.
	httpRequest context.Context
	jsonBytes   int64
	oneValue    int64 // bytes of a response with the largest value
}

// reserve reserves n bytes, and never waits. The caller must release them with c.hold.Release.
func (c *reservation) reserve(n int64) error {
	c.plain += n
	if c.plain > c.largest() {
		return c.tooLarge()
	}
	cost := min(n*c.weight(), c.hold.Pool.Largest()-c.size)
	c.size += cost
	if cost > c.credit && !c.hold.TryGrow(cost-c.credit) {
		return errMemoryUsed
	}
	c.credit = max(c.credit-cost, 0)
	c.jsonBytes += cost - n
	return nil
}

// largest returns how many bytes the response may have. Every value can be read as JSON, even if that needs more than
// one response can reserve. Such a response reserves all of that.
func (c *reservation) largest() int64 {
	all := c.hold.Pool.Largest()
	return max(all/c.weight(), min(c.oneValue, all))
}

// weight returns how many bytes are reserved for each byte of the response.
func (c *reservation) weight() int64 {
	if c.httpRequest == nil {
		return 1
	}
	return jsonWeight
}

// finish releases the credit, and what was reserved for JSON: when the gateway has written the response, or at
// once if there is an error.
func (c *reservation) finish(err error) {
	unused := c.credit
	if err != nil {
		unused += c.jsonBytes
	} else if c.jsonBytes > 0 {
		context.AfterFunc(c.httpRequest, func() { c.hold.Release(c.jsonBytes) })
	}
	if unused > 0 {
		c.hold.Release(unused)
	}
	c.credit = 0
}

func (c *reservation) tooLarge() error {
	return status.Error(codes.ResourceExhausted, fmt.Sprintf(
		"limpet: the answer is larger than the %d MiB that this member has memory for; ask for pages (etcdctl get --limit, clientv3 WithLimit with WithRange), or use RangeStream",
		c.largest()>>20))
}

// errMemoryTimeout means that there was no memory for a response within memoryTimeout.
var errMemoryTimeout = status.Error(codes.ResourceExhausted,
	"limpet: other large responses use this member's memory; try again, ask for pages (etcdctl get --limit, "+
		"clientv3 WithLimit with WithRange), or use RangeStream")

// answerMemory reserves the memory for responses, and charges it to the client's connection or HTTP request.
type answerMemory struct {
	*member
	requests gatewayRequests
}

// withMemory runs build, which reserves memory for a response. If other responses use it up, build must
// release what it has. It runs again when twice as much is free as it has got to, so no response waits while it
// holds memory.
func (s *answerMemory) withMemory(ctx context.Context, build func(*reservation) error) error {
	c := s.newReservation(ctx)
	err := build(c)
	c.finish(err)
	if !errors.Is(err, errMemoryUsed) {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, memoryTimeout, errMemoryTimeout)
	defer cancel()
	for errors.Is(err, errMemoryUsed) {
		credit := min(max(2*c.size, leastCredit), s.cfg.Memory.Answers.Largest())
		c = s.newReservation(ctx)
		if err := c.hold.Await(ctx, credit); err != nil {
			return err
		}
		c.credit = credit
		err = build(c)
		c.finish(err)
	}
	return err
}

func (s *answerMemory) newReservation(ctx context.Context) *reservation {
	holder, isJSON := s.holderOf(ctx)
	c := &reservation{hold: s.cfg.Memory.Answers.HoldFor(holder)}
	if isJSON {
		c.httpRequest, c.oneValue = holder, int64(s.cfg.MaxRequestBytes)+pieceBytes
	}
	return c
}

// Hold reserves n bytes for a response that is not sent by gRPC, until release is called.
func (s *answerMemory) Hold(ctx context.Context, n int64) (release func(), err error) {
	err = s.withMemory(ctx, func(c *reservation) error {
		release = c.hold.Close
		return c.reserve(n)
	})
	return release, err
}

// reserveOps waits for the memory of the operations of an encoded transaction, and keeps it until ctx ends. Every
// member must decode them, so the smallest one limits their number. A transaction that is not nested always fits.
func (k *kvServer) reserveOps(ctx context.Context, request []byte) error {
	const opBytes = 1 << 10 // decoded, and with its response; in the request it may have two bytes
	room := cmp.Or(k.s.cfg.KeyMemory.Usage().Limit, k.s.cfg.AnswerBytes) / 2
	limit := max(int(min(room/opBytes, 1<<30)), 3*min(k.s.cfg.MaxTxnOps, len(request)))
	n := countOps(request, limit)
	if n > limit {
		return rpctypes.ErrGRPCTooManyOps
	}
	hold := k.txnOps.HoldFor(ctx)
	err := hold.Await(ctx, min(int64(n)*opBytes, k.txnOps.Largest()))
	context.AfterFunc(ctx, hold.Close)
	return wireError(err)
}
