package txn

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/auth"
	"limpet/sqlstore"
)

// CheckValues returns a sqlstore.Damage if the effect of a command may depend on a value that the store cannot read.
// Such a command must not get into the log: there it cannot fail any more, since it may succeed on another member,
// or after a restart. Only compares of values and puts with ignore_value need a value.
func CheckValues(rules *auth.Rules, cmd Command, store *sqlstore.Store) error {
	caller := auth.Caller{}
	if as, ok := cmd.(*As); ok {
		caller, cmd = as.Caller, as.Command
	}
	var spans []*pb.Compare
	switch r := cmd.(type) {
	case *pb.PutRequest:
		spans = appendIgnoredValue(nil, r)
	case *pb.TxnRequest:
		spans = appendNeededValues(nil, r)
	}
	if len(spans) == 0 {
		return nil
	}
	if Permit(rules, caller, cmd, store) != nil {
		return nil // Apply refuses it; the caller must not learn of the key here
	}
	for _, c := range spans {
		end, single := sqlstore.End(c.Key, c.RangeEnd)
		if single {
			end = string(c.Key) + "\x00"
		}
		ignore := func(*sqlstore.Row) error { return nil }
		_, err := store.View().Each(string(c.Key), end, sqlstore.RangeOptions{}, ignore)
		if errors.Is(err, sqlstore.ErrUnreadable) {
			return err
		}
	}
	return nil
}

// appendNeededValues appends the keys whose values any path of a transaction needs, each range as a compare.
func appendNeededValues(spans []*pb.Compare, r *pb.TxnRequest) []*pb.Compare {
	for _, c := range r.GetCompare() {
		if c.Target == pb.Compare_VALUE {
			spans = append(spans, c)
		}
	}
	for _, ops := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			spans = appendIgnoredValue(spans, op.GetRequestPut())
			spans = appendNeededValues(spans, op.GetRequestTxn())
		}
	}
	return spans
}

func appendIgnoredValue(spans []*pb.Compare, r *pb.PutRequest) []*pb.Compare {
	if r.GetIgnoreValue() {
		return append(spans, &pb.Compare{Key: r.Key})
	}
	return spans
}
