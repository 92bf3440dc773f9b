package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"limpet/api/wire"
	"limpet/internal/memory"
	"limpet/raftfsm"
	"limpet/raftfsm/auth"
	"limpet/raftfsm/txn"
	"limpet/sqlstore"
)

// kvServer implements etcd's KV service.
type kvServer struct {
	pb.UnimplementedKVServer // for Put: kvService calls answerPut instead

	s               *proposer
	txnOps          *memory.Pool // see reserveOps; nil for callers within the process, which decode nothing
	streamsMessages bool         // the gRPC server can send a wire.Streamed
}

// Range implements pb.KVServer, for callers within the process.
func (k *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	a, err := k.encodeRange(ctx, r, (*wireResponse).appendRange)
	if err != nil {
		return nil, err
	}
	resp := &pb.RangeResponse{}
	return resp, a.unmarshalTo(resp)
}

// rangeAppender appends the rows of a range, and returns the response without them.
type rangeAppender func(*wireResponse, sqlstore.View, *pb.RangeRequest) (*pb.RangeResponse, error)

// encodeRange returns the encoded response to r.
func (k *kvServer) encodeRange(ctx context.Context, r *pb.RangeRequest, appendRows rangeAppender) (*wireResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	began := time.Now()
	if !r.Serializable {
		if err := k.s.waitUpToDate(ctx); err != nil {
			return nil, wireError(err)
		}
	}
	return k.readRange(ctx, r, began, appendRows)
}

// readRange is encodeRange for a valid request for which this member is up to date.
func (k *kvServer) readRange(ctx context.Context, r *pb.RangeRequest, began time.Time, appendRows rangeAppender) (*wireResponse, error) {
	reading := time.Now()
	a, err := k.read(ctx, r, func(a *wireResponse, v sqlstore.View) error {
		resp, err := appendRows(a, v, r)
		if err != nil {
			return err
		}
		k.s.fillIDs(resp.Header)
		return a.appendMessage(resp)
	})
	if err != nil {
		return nil, err
	}
	if m := k.s.cfg.Metrics; m != nil {
		m.countRange(began, reading)
	}
	return a, nil
}

// read returns the response that fill writes from the newest state, if the caller may read it.
func (k *kvServer) read(
	ctx context.Context, request any, fill func(*wireResponse, sqlstore.View) error,
) (*wireResponse, error) {
	a, err := readGuarded(ctx, k.s.callers, request, func(v sqlstore.View) (a *wireResponse, err error) {
		err = k.s.withMemory(ctx, func(c *reservation) error {
			a = &wireResponse{reservation: c}
			err := fill(a, v)
			if err != nil {
				a.discard()
			}
			return err
		})
		return a, err
	})
	return a, wireError(err)
}

// RangeStream implements pb.KVServer. It sends a range in parts, and never has all of it in memory.
func (k *kvServer) RangeStream(r *pb.RangeRequest, out pb.KV_RangeStreamServer) error {
	if err := checkRangeStream(r); err != nil {
		return err
	}
	if m := k.s.cfg.Metrics; m != nil {
		m.Ranges.Inc()
	}
	if !r.Serializable {
		if err := k.s.waitUpToDate(out.Context()); err != nil {
			return wireError(err)
		}
	}
	oneMessage := readAheadBytes + 2*int64(k.s.cfg.MaxRequestBytes) // as rows, and encoded
	release, err := k.s.Hold(out.Context(), min(oneMessage, k.s.cfg.Memory.Answers.Largest()))
	if err != nil {
		return wireError(err)
	}
	defer release()
	_, err = readGuarded(out.Context(), k.s.callers, r, func(v sqlstore.View) (struct{}, error) {
		return struct{}{}, k.stream(v, r, out)
	})
	return wireError(err)
}

// firstChunk is how many rows the first message of a RangeStream has, so that the client gets it soon. As in
// etcd, later messages grow up to the size of the largest request, or to maxChunk rows.
const (
	firstChunk = 10
	maxChunk   = 10 << 10
)

func (k *kvServer) stream(v sqlstore.View, r *pb.RangeRequest, out pb.KV_RangeStreamServer) error {
	// As in etcd, a sort target without an order only sorts the rows within each message.
	byKey := proto.CloneOf(r)
	byKey.SortTarget = pb.RangeRequest_KEY
	byKey.KeysOnly = r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE
	var rows []*sqlstore.Row
	var message wire.Encoded
	send := func(last *pb.RangeResponse) (err error) {
		txn.Order(rows, r)
		if r.KeysOnly {
			for i, row := range rows {
				light := *row
				light.Value, rows[i] = nil, &light
			}
		}
		if message, err = appendRangePart(message[:0], rows, last); err != nil {
			return err
		}
		return out.SendMsg(&message)
	}
	size, most := 0, firstChunk
	resp, err := txn.Each(v, byKey, nil, func(row *sqlstore.Row) error {
		if len(rows) >= most || size >= k.s.cfg.MaxRequestBytes {
			if err := send(nil); err != nil {
				return err
			}
			rows, size, most = rows[:0], 0, min(2*most, maxChunk)
		}
		rows = append(rows, row)
		size += len(row.Key) + len(row.Value) + sqlstore.RowOverhead
		return nil
	})
	if err != nil {
		if most > firstChunk && errors.Is(err, txn.ErrCompacted) {
			return rpctypes.ErrGRPCCompacted // rows were sent already, so it cannot start again
		}
		return err
	}
	k.s.fillIDs(resp.Header)
	return send(resp)
}

// DeleteRange implements pb.KVServer, for callers within the process.
func (k *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDeleteRange(r); err != nil {
		return nil, err
	}
	return execute[*pb.DeleteRangeResponse](ctx, k.s, r)
}

// Txn implements pb.KVServer, for callers within the process.
func (k *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r, k.s.cfg.MaxTxnOps); err != nil {
		return nil, err
	}
	if txn.ReadOnly(r) {
		a, err := k.readTxn(ctx, r)
		if err != nil {
			return nil, err
		}
		resp := &pb.TxnResponse{}
		return resp, a.unmarshalTo(resp)
	}
	return execute[*pb.TxnResponse](ctx, k.s, r)
}

// readTxn executes a transaction that only reads, without the log.
func (k *kvServer) readTxn(ctx context.Context, r *pb.TxnRequest) (*wireResponse, error) {
	began := time.Now()
	if !txn.Serializable(r) {
		if err := k.s.waitUpToDate(ctx); err != nil {
			return nil, wireError(err)
		}
	}
	a, err := k.read(ctx, r, func(a *wireResponse, v sqlstore.View) error {
		inner := &wireResponse{reservation: a.reservation}
		resp, err := txn.ReadTxn(v, r, func(r *pb.RangeRequest) error {
			resp, err := inner.appendRange(v, r)
			if err == nil {
				err = inner.appendMessage(resp)
			}
			if err != nil {
				inner.finish().Free()
				return err
			}
			return a.appendResponse(inner)
		})
		if err != nil {
			return err
		}
		k.s.fillIDs(resp.Header)
		return a.appendMessage(resp)
	})
	if m := k.s.cfg.Metrics; m != nil && err == nil {
		m.ReadTxnTook.Observe(time.Since(began).Seconds())
	}
	return a, err
}

// Compact implements pb.KVServer.
func (k *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if err := k.s.checkAdmin(ctx); err != nil {
		return nil, err
	}
	resp, err := write[*pb.CompactionResponse](ctx, k.s, r)
	if err != nil {
		return nil, err
	}
	if r.Physical {
		if err := k.s.cfg.Store.WaitCompacted(ctx, r.Revision); err != nil {
			return nil, wireError(err)
		}
	}
	k.s.fillHeader(resp.Header)
	return resp, nil
}

// response is a response of etcd's API.
type response interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// proposer passes the writes of all services to the raft log. It checks the caller before, and builds the response.
type proposer struct {
	*member
	callers
	*answerMemory
}

// execute calls write, and returns the complete response as a message.
func execute[Resp response](ctx context.Context, s *proposer, cmd txn.Command) (resp Resp, err error) {
	result, err := write[any](ctx, s, cmd)
	if err != nil {
		return resp, err
	}
	answer, err := s.answerResult(ctx, result, false)
	if d, ok := result.(*txn.Deferred); ok && err == nil {
		answer, err = d.Response, answer.(*wireResponse).unmarshalTo(d.Response)
	}
	resp, _ = answer.(Resp)
	return resp, err
}

// answerResult returns the response for the result of a write. See readDeferred.
func (s *answerMemory) answerResult(ctx context.Context, result any, mayStream bool) (any, error) {
	if d, ok := result.(*txn.Deferred); ok {
		s.fillHeader(d.Response.(response).GetHeader())
		return s.readDeferred(ctx, d, mayStream)
	}
	s.fillHeader(result.(response).GetHeader())
	return result, nil
}

// write proposes cmd for the caller, if the quota and the memory for keys allow it.
func write[Resp any](ctx context.Context, s *proposer, cmd txn.Command) (Resp, error) {
	c, err := s.mayPropose(ctx, cmd)
	if errors.Is(err, errOverQuota) {
		err = s.CheckQuota(ctx, cmd)
	}
	var none Resp
	if err != nil {
		return none, wireError(err)
	}
	release, err := s.ReserveKeyMemory(ctx, cmd)
	if err != nil {
		return none, wireError(err)
	}
	defer release()
	if c != (auth.Caller{}) {
		cmd = &txn.As{Caller: c, Command: cmd}
	}
	return propose[Resp](ctx, s, cmd)
}

// mayPropose returns the caller, and an error if admit refuses cmd. Commands that would be refused
// anyway must not use the disks. The permission is checked again when cmd is applied, and that counts.
func (s *proposer) mayPropose(ctx context.Context, cmd txn.Command) (auth.Caller, error) {
	for fresh := false; ; fresh = true {
		c, err := s.caller(ctx)
		if err != nil {
			return c, err
		}
		denied := s.admit(admission{request: cmd, caller: c})
		switch {
		case denied == nil, errors.Is(denied, errOverQuota):
			return c, denied
		case fresh:
			return c, cmp.Or(s.earlierError(cmd), denied)
		}
		// This member may not have the newest permissions.
		if err := s.waitUpToDate(ctx); err != nil {
			return c, err
		}
	}
}

// earlierError returns the error that etcd would return before it checks the permission.
func (s *proposer) earlierError(cmd txn.Command) error {
	if m, ok := cmd.(proto.Message); ok && proto.Size(m)+raftfsm.WireOverhead > s.cfg.MaxRequestBytes {
		return raftfsm.ErrTooLarge
	}
	if s.overQuota(cmd) {
		return txn.ErrNoSpace
	}
	return txn.Admit(s.cfg.Node.Alarms(), cmd)
}

// propose proposes cmd, and translates the error.
func propose[Resp any](ctx context.Context, s *proposer, cmd txn.Command) (Resp, error) {
	var none Resp
	resp, err := s.cfg.Node.Propose(ctx, cmd)
	if err != nil {
		return none, s.proposalError(err)
	}
	return resp.(Resp), nil
}

// proposalError translates the error of a proposal, and counts proposals without a result.
func (s *proposer) proposalError(err error) error {
	err = wireError(err)
	code := status.Code(err)
	hasNoResult := code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled
	if hasNoResult && s.cfg.Metrics != nil {
		s.cfg.Metrics.Failed.Inc()
	}
	return err
}

// overQuota reports whether the database would exceed the quota after cmd.
func (s *member) overQuota(cmd txn.Command) bool {
	if s.cfg.QuotaBytes < 0 {
		return false
	}
	cost := int64(txn.Cost(cmd))
	return cost > 0 && s.cfg.Store.Stats().Size+cost >= s.cfg.QuotaBytes
}

// CheckQuota returns an error if the database would exceed the quota after cmd. Then it also raises the alarm
// that makes every member refuse such commands.
func (s *proposer) CheckQuota(ctx context.Context, cmd txn.Command) error {
	if !s.overQuota(cmd) {
		return nil
	}
	_, err := s.cfg.Node.Propose(ctx, &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: s.cfg.MemberID, Alarm: pb.AlarmType_NOSPACE,
	})
	return cmp.Or(err, txn.ErrNoSpace)
}
