package txn

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"limpet/sqlstore"
)

// mustRead is for reads while a command is applied. Without the value this member could not stay equal to the
// others, so it must stop.
func mustRead[T any](v T, err error) T {
	if err != nil {
		panic(fmt.Sprintf("txn: the database cannot be read while applying: %v", err))
	}
	return v
}

func (st *State) put(r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := st.checkPut(r); err != nil {
		return nil, err
	}
	return st.doPut(r), nil
}

// checkPut returns the error of a put, before anything is changed.
func (st *State) checkPut(r *pb.PutRequest) error {
	if r.Lease != 0 {
		if _, ok := st.leases[r.Lease]; !ok {
			return ErrLeaseNotFound
		}
	}
	if (r.IgnoreValue || r.IgnoreLease) && mustRead(st.kv.View().Meta(string(r.Key))) == nil {
		return ErrKeyNotFound
	}
	return nil
}

// doPut returns nil during Replay.
func (st *State) doPut(r *pb.PutRequest) *pb.PutResponse {
	key, value, lease := string(r.Key), r.Value, r.Lease
	withPrev := r.PrevKv && !st.replaying
	var prevKV *mvccpb.KeyValue
	st.effects.Ops.Puts++
	st.effects.Ops.PutBytes += int64(len(r.Key) + len(r.Value))
	if r.IgnoreValue || r.IgnoreLease || r.PrevKv {
		st.effects.Ops.Ranges++
	}
	if r.IgnoreValue || withPrev {
		if prev := mustRead(st.kv.View().Get(key)); prev != nil {
			if r.IgnoreValue {
				value = prev.Value
			}
			if withPrev {
				prevKV = KeyValue(prev)
			}
		}
	}
	if r.IgnoreLease {
		if prev := mustRead(st.kv.View().Meta(key)); prev != nil {
			lease = prev.Lease
		}
	}
	st.kv.Put(key, value, lease)
	if st.replaying {
		return nil
	}
	return &pb.PutResponse{Header: st.header(), PrevKv: prevKV}
}

func (st *State) deleteRange(r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if !st.withinMaxChanges(r, 0) {
		return nil, ErrTooManyChanges
	}
	return st.doDelete(r), nil
}

// withinMaxChanges reports whether a revision can hold the deletion of these keys after n other changes.
func (st *State) withinMaxChanges(r *pb.DeleteRangeRequest, n int) bool {
	end, single := sqlstore.End(r.Key, r.RangeEnd)
	if single {
		return true
	}
	view := st.kv.View()
	if view.Store().Stats().Keys+n <= sqlstore.MaxChanges {
		return true
	}
	res := mustRead(view.Range(string(r.Key), end, sqlstore.RangeOptions{CountOnly: true}))
	return res.Count+n <= sqlstore.MaxChanges
}

func (st *State) doDelete(r *pb.DeleteRangeRequest) *pb.DeleteRangeResponse {
	resp := &pb.DeleteRangeResponse{}
	st.effects.Ops.Deletes++
	if r.PrevKv {
		st.effects.Ops.Ranges++
	}
	withPrev := r.PrevKv && !st.replaying
	end, single := sqlstore.End(r.Key, r.RangeEnd)
	key := string(r.Key)
	view := st.kv.View()
	switch {
	case single:
		if withPrev {
			if prev := mustRead(view.Get(key)); prev != nil {
				resp.PrevKvs = []*mvccpb.KeyValue{KeyValue(prev)}
			}
		}
		if st.kv.Delete(key) {
			resp.Deleted = 1
		}
	default:
		res := mustRead(view.Range(key, end, sqlstore.RangeOptions{KeysOnly: !withPrev}))
		for _, row := range res.Rows {
			if withPrev {
				resp.PrevKvs = append(resp.PrevKvs, KeyValue(row))
			}
			st.kv.Delete(row.Key)
		}
		resp.Deleted = int64(len(res.Rows))
	}
	resp.Header = st.header()
	return resp
}
