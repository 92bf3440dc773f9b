package api

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"limpet/sqlstore"
	"limpet/txn"
)

// kvService returns etcd's KV service. Methods with large responses return a wireResponse or a heldResponse,
// see Codec.
func kvService() *grpc.ServiceDesc {
	d := pb.KV_ServiceDesc
	d.Methods = slices.Clone(d.Methods)
	for i, m := range d.Methods {
		switch m.MethodName {
		case "Range":
			d.Methods[i].Handler = handler(pb.KV_Range_FullMethodName, (*kvServer).answerRange)
		case "Txn":
			d.Methods[i].Handler = handler(pb.KV_Txn_FullMethodName, (*kvServer).answerTxn)
		case "DeleteRange":
			d.Methods[i].Handler = handler(pb.KV_DeleteRange_FullMethodName, (*kvServer).answerDelete)
		}
	}
	return &d
}

// handler returns what protoc-gen-go-grpc generates for a method, except that the response can have any type.
func handler[Req any](method string, call func(*kvServer, context.Context, *Req) (any, error)) grpc.MethodHandler {
	return func(srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		req := new(Req)
		if err := decode(req); err != nil {
			return nil, err
		}
		run := func(ctx context.Context, req any) (any, error) { return call(srv.(*kvServer), ctx, req.(*Req)) }
		if intercept == nil {
			return run(ctx, req)
		}
		return intercept(ctx, req, &grpc.UnaryServerInfo{Server: srv, FullMethod: method}, run)
	}
}

// answerRange answers a Range. An ordinary read of one key never reaches it, see Put.
func (k *kvServer) answerRange(ctx context.Context, r *pb.RangeRequest) (any, error) {
	// The gateway needs the whole response in memory anyway, and its reservation must know that.
	if !k.streamsMessages || !txn.IsPlainList(r) || isFromGateway(ctx) {
		return k.encodeRange(ctx, r, (*wireResponse).appendRange)
	}
	a, err := k.encodeRange(ctx, r, (*wireResponse).appendFirstRows)
	if err == nil && a.later != nil {
		return largeRange{a}, nil
	}
	return a, err
}

func (k *kvServer) answerTxn(ctx context.Context, r *pb.TxnRequest) (any, error) {
	check := func() error { return checkTxn(r, k.s.cfg.MaxTxnOps) }
	if !txn.ReadOnly(r) {
		return executeWithMemory(ctx, k.s, r, check, readsIn(r), k.Txn)
	}
	if err := check(); err != nil {
		return nil, err
	}
	return k.readTxn(ctx, r)
}

func (k *kvServer) answerDelete(ctx context.Context, r *pb.DeleteRangeRequest) (any, error) {
	return executeWithMemory(ctx, k.s, r, func() error { return checkDeleteRange(r) }, deletedRows(r), k.DeleteRange)
}

// fewReads is how many single keys a write may read without reserving memory. Kubernetes reads one.
const fewReads = 4

// areFew reports whether a write with these reads needs no reserved memory.
func areFew(reads []*pb.RangeRequest) bool {
	return len(reads) <= fewReads && !slices.ContainsFunc(reads, func(r *pb.RangeRequest) bool { return len(r.RangeEnd) > 0 })
}

// readsIn returns the ranges in both branches of a transaction whose rows the response can have.
func readsIn(r *pb.TxnRequest) []*pb.RangeRequest {
	var all []*pb.RangeRequest
	for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
		if rr := op.GetRequestRange(); rr != nil {
			all = append(all, rr)
		}
		all = append(all, deletedRows(op.GetRequestDeleteRange())...)
		if t := op.GetRequestTxn(); t != nil {
			all = append(all, readsIn(t)...)
		}
	}
	return all
}

// deletedRows returns the range whose rows the response to a deletion has; nil if it has none.
func deletedRows(r *pb.DeleteRangeRequest) []*pb.RangeRequest {
	if !r.GetPrevKv() {
		return nil
	}
	return []*pb.RangeRequest{{Key: r.Key, RangeEnd: r.RangeEnd}}
}

// executeWithMemory executes a write whose response has rows. The response cannot wait for memory once the
// write is committed. So the memory is reserved before, for the rows as they are now and for their encoding.
func executeWithMemory[Req txn.Command, Resp proto.Message](ctx context.Context, s *Server, r Req, check func() error, reads []*pb.RangeRequest, do func(context.Context, Req) (Resp, error)) (any, error) {
	if areFew(reads) {
		return do(ctx, r)
	}
	if err := check(); err != nil {
		return nil, err
	}
	if _, err := s.mayPropose(ctx, r); err != nil && !errors.Is(err, errOverQuota) { // do raises the alarm
		return nil, wireError(err)
	}
	p := &piece{}
	err := s.withMemory(ctx, func(c *reservation) error {
		taken := int64(0)
		err := sizes(s.cfg.Store.View(), reads, func(n int) error {
			err := c.reserve(2 * int64(n))
			if err == nil {
				taken += 2 * int64(n)
			}
			return err
		})
		if err != nil {
			c.hold.Release(taken)
			return err
		}
		p.charge(c.hold, taken)
		return nil
	})
	if err != nil {
		return nil, wireError(err)
	}
	resp, err := do(ctx, r)
	if err != nil {
		p.Put(nil)
		return nil, err
	}
	return &heldResponse{resp, p}, nil
}

// sizes calls fn with the size of each row in reads. It ignores other errors, which the write returns.
func sizes(v sqlstore.View, reads []*pb.RangeRequest, fn func(int) error) error {
	for _, r := range reads {
		var full error
		take := func(n int) error { full = fn(n); return full }
		_, _ = txn.Each(v, r, take, func(row *sqlstore.Row) error {
			return take(sqlstore.RowOverhead + len(row.Key) + len(row.Value))
		})
		if full != nil {
			return full
		}
	}
	return nil
}
