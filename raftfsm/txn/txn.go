package txn

import (
	"bytes"
	"cmp"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/sqlstore"
)

// A transaction runs in three steps, as in etcd (etcdserver/txn.Txn):
//
//  1. All compares, those of nested transactions included, are evaluated
//     against the state before the transaction. That fixes the path: which
//     branch each (nested) transaction takes.
//  2. Every operation on the path is checked. After an error here, nothing has changed.
//  3. The operations run in order, and each one sees the changes of those before. None of them can fail.

// path says which branch a transaction takes, and the paths of the transactions in that branch in their
// order.
type path struct {
	succeeded bool
	nested    []path
}

func (p path) ops(r *pb.TxnRequest) []*pb.RequestOp {
	if p.succeeded {
		return r.Success
	}
	return r.Failure
}

// ReadOnly reports whether both branches only have ranges. As in etcd, it returns false for a transaction
// that contains another one.
func ReadOnly(r *pb.TxnRequest) bool {
	return allRanges(r, func(*pb.RangeRequest) bool { return true })
}

// Serializable reports whether both branches only have serializable ranges.
func Serializable(r *pb.TxnRequest) bool { return allRanges(r, (*pb.RangeRequest).GetSerializable) }

func allRanges(r *pb.TxnRequest, ok func(*pb.RangeRequest) bool) bool {
	for _, ops := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if rr := op.GetRequestRange(); rr == nil || !ok(rr) {
				return false
			}
		}
	}
	return true
}

// ReadTxn executes a transaction that only reads. It calls fn for each range on the path, in order, and
// returns the response without their results.
func ReadTxn(view sqlstore.View, r *pb.TxnRequest, fn func(*pb.RangeRequest) error) (*pb.TxnResponse, error) {
	p, err := choosePath(view, r)
	if err != nil {
		return nil, readError(err)
	}
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: view.Rev()}, Succeeded: p.succeeded}
	floor := view.Store().Floor()
	for _, op := range p.ops(r) {
		if err := checkRange(op.GetRequestRange(), view.Rev(), floor); err != nil {
			return nil, err
		}
	}
	preloadGets(view, p.ops(r))
	for _, op := range p.ops(r) {
		if err := fn(op.GetRequestRange()); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func (st *State) txn(r *pb.TxnRequest) (*pb.TxnResponse, error) {
	p := mustRead(choosePath(st.kv.View(), r))
	n := 0
	if err := st.check(r, p, &n); err != nil {
		return nil, err
	}
	resp := st.runOps(r, p)
	resp.Header = st.header()
	return resp, nil
}

func (st *State) check(r *pb.TxnRequest, p path, changes *int) error {
	nested := p.nested
	for _, op := range p.ops(r) {
		var err error
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			err = checkRange(o.RequestRange, st.kv.Base(), st.kv.Floor())
		case *pb.RequestOp_RequestPut:
			*changes++
			err = st.checkPut(o.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			if !st.withinMaxChanges(o.RequestDeleteRange, *changes) {
				err = ErrTooManyChanges
			}
		case *pb.RequestOp_RequestTxn:
			err = st.check(o.RequestTxn, nested[0], changes)
			nested = nested[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRange returns an error for revisions that cannot be read. rev is the newest one. Unlike for a range
// outside a transaction, a negative revision does not mean the newest one (etcd checkRange).
func checkRange(r *pb.RangeRequest, rev, floor int64) error {
	switch {
	case r.Revision == 0:
		return nil
	case r.Revision > rev:
		return ErrFutureRev
	case r.Revision < floor:
		return ErrCompacted
	}
	return nil
}

func (st *State) runOps(r *pb.TxnRequest, p path) *pb.TxnResponse {
	ops, nested := p.ops(r), p.nested
	resp := &pb.TxnResponse{Succeeded: p.succeeded, Header: &pb.ResponseHeader{}}
	resp.Responses = make([]*pb.ResponseOp, len(ops))
	if !st.replaying && st.countResponseBytes(0) == nil {
		preloadGets(st.kv.View(), ops)
	}
	for i, op := range ops {
		out := &pb.ResponseOp{}
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			st.effects.Ops.Ranges++
			if !st.replaying {
				rows := &pb.RangeResponse{Header: st.header()}
				st.readInto(rows, o.RequestRange)
				out.Response = &pb.ResponseOp_ResponseRange{ResponseRange: rows}
			}
		case *pb.RequestOp_RequestPut:
			out.Response = &pb.ResponseOp_ResponsePut{ResponsePut: st.doPut(o.RequestPut)}
		case *pb.RequestOp_RequestDeleteRange:
			out.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: st.doDelete(o.RequestDeleteRange)}
		case *pb.RequestOp_RequestTxn:
			out.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: st.runOps(o.RequestTxn, nested[0])}
			nested = nested[1:]
		}
		resp.Responses[i] = out
	}
	return resp
}

func choosePath(view sqlstore.View, r *pb.TxnRequest) (path, error) {
	p := path{succeeded: true}
	preloadCompares(view, r.Compare)
	for _, c := range r.Compare {
		ok, err := compareHolds(view, c)
		if err != nil {
			return p, err
		}
		if !ok {
			p.succeeded = false
			break
		}
	}
	for _, op := range p.ops(r) {
		if t := op.GetRequestTxn(); t != nil {
			sub, err := choosePath(view, t)
			if err != nil {
				return p, err
			}
			p.nested = append(p.nested, sub)
		}
	}
	return p, nil
}

// compareHolds evaluates a compare. For a range it must hold for every key. An empty range is like a missing
// key: all its numbers are 0, and a compare of its value never holds, since no value means "missing".
func compareHolds(view sqlstore.View, c *pb.Compare) (bool, error) {
	end, single := sqlstore.End(c.Key, c.RangeEnd)
	byValue := c.Target == pb.Compare_VALUE
	found := false
	compare := func(row *sqlstore.Row) error {
		found = true
		if !compareRow(c, row) {
			return errFalse
		}
		return nil
	}
	var err error
	if single {
		read := view.Meta
		if byValue {
			read = view.Get
		}
		var row *sqlstore.Row
		if row, err = read(string(c.Key)); row != nil && err == nil {
			err = compare(row)
		}
	} else {
		_, err = view.Each(string(c.Key), end, sqlstore.RangeOptions{KeysOnly: !byValue}, compare)
	}
	switch {
	case errors.Is(err, errFalse):
		return false, nil
	case err != nil:
		return false, err
	case !found:
		return !byValue && compareRow(c, &sqlstore.Row{}), nil
	}
	return true, nil
}

// errFalse ends a compare at the first key for which it does not hold.
var errFalse = errors.New("txn: the compare does not hold")

func compareRow(c *pb.Compare, row *sqlstore.Row) bool {
	var d int
	switch c.Target {
	case pb.Compare_VALUE:
		d = bytes.Compare(row.Value, c.GetValue())
	case pb.Compare_CREATE:
		d = cmp.Compare(row.Create, c.GetCreateRevision())
	case pb.Compare_MOD:
		d = cmp.Compare(row.ID.Rev(), c.GetModRevision())
	case pb.Compare_VERSION:
		d = cmp.Compare(row.Version, c.GetVersion())
	case pb.Compare_LEASE:
		d = cmp.Compare(row.Lease, c.GetLease())
	}
	switch c.Result {
	case pb.Compare_EQUAL:
		return d == 0
	case pb.Compare_NOT_EQUAL:
		return d != 0
	case pb.Compare_GREATER:
		return d > 0
	case pb.Compare_LESS:
		return d < 0
	}
	return true
}
