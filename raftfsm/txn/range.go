package txn

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"limpet/sqlstore"
)

// Range returns the response to a range request, with its rows. See Each.
func Range(view sqlstore.View, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	var kvs []*mvccpb.KeyValue
	resp, err := Each(view, r, nil, func(row *sqlstore.Row) error {
		kvs = append(kvs, KeyValue(row))
		return nil
	})
	if err != nil {
		return nil, err
	}
	resp.Kvs = kvs
	return resp, nil
}

// Each reads a range. If the request has no revision, it reads view. It calls fn for each row in the order
// and form of the response, and returns the response without the rows. The header has the revision of view,
// also if an older one is read. Only requests that sort or filter keep many rows in memory. Whenever these
// need more than before, it calls keep with the further bytes; keep may be nil. The error is ErrCompacted,
// ErrFutureRev, or that of the disk, fn or keep.
func Each(view sqlstore.View, r *pb.RangeRequest, keep func(bytes int) error, fn func(*sqlstore.Row) error) (*pb.RangeResponse, error) {
	at, err := atRevision(view, r.Revision)
	if err != nil {
		return nil, err
	}
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: view.Rev()}}
	if r.KeysOnly {
		fn = withoutValues(r, fn)
	}
	end, single := sqlstore.End(r.Key, r.RangeEnd)
	switch {
	case single:
		err = rangeOne(at, r, resp, fn)
	case IsPlainList(r):
		var count int
		limit := int(min(max(r.Limit, 0), maxLimit))
		o := sqlstore.RangeOptions{Limit: limit, KeysOnly: r.KeysOnly, NoLeases: true, CountOnly: r.CountOnly}
		count, err = at.Each(string(r.Key), end, o, fn)
		resp.Count, resp.More = int64(count), limit > 0 && count > limit && !r.CountOnly
	default:
		err = rangeSorted(at, end, r, resp, keep, fn)
	}
	if err != nil {
		return nil, readError(err)
	}
	return resp, nil
}

// withoutValues removes from the rows what a response with only keys does not have: the values and, since
// etcd 3.7, the leases unless it is sorted by value.
func withoutValues(r *pb.RangeRequest, fn func(*sqlstore.Row) error) func(*sqlstore.Row) error {
	return func(row *sqlstore.Row) error {
		light := *row
		light.Value = nil
		if r.SortTarget != pb.RangeRequest_VALUE {
			light.Lease = 0
		}
		return fn(&light)
	}
}

// rangeOne reads a single key.
func rangeOne(at sqlstore.View, r *pb.RangeRequest, resp *pb.RangeResponse, fn func(*sqlstore.Row) error) error {
	read := at.Get
	if r.CountOnly || r.KeysOnly {
		read = at.Meta
	}
	row, err := read(string(r.Key))
	if row == nil || err != nil {
		return err
	}
	resp.Count = 1
	if r.CountOnly || !withinRevisions(row, r) {
		return nil
	}
	return fn(row)
}

// atRevision returns the view of a request's revision. Without one, or with a negative one, that is view.
func atRevision(view sqlstore.View, rev int64) (sqlstore.View, error) {
	if rev <= 0 {
		return view, nil
	}
	if rev > view.Rev() {
		return view, ErrFutureRev
	}
	at, err := view.Past(rev)
	return at, readError(err)
}

func readError(err error) error {
	switch {
	case errors.Is(err, sqlstore.ErrCompacted):
		return ErrCompacted
	case errors.Is(err, sqlstore.ErrFuture):
		return ErrFutureRev
	}
	return err
}

// rangeLimit returns how many rows to read: one more than the limit, to find out whether there are more.
// Sorting and filtering need all of them (etcd rangeLimit).
func rangeLimit(r *pb.RangeRequest) int {
	if r.Limit <= 0 || !DefaultOrder(r) || HasRevisionFilters(r) {
		return 0
	}
	return int(min(r.Limit, maxLimit)) + 1
}

// maxLimit is a limit that no range reaches, and to which 1 can be added.
const maxLimit = 1<<31 - 2

// DefaultOrder reports whether the rows are returned in the order of their keys. As in etcd, that is so for
// the order NONE with any target, although the rows are then sorted after the limit was applied.
func DefaultOrder(r *pb.RangeRequest) bool {
	return r.SortOrder == pb.RangeRequest_NONE ||
		(r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND)
}

// IsPlainList reports whether r asks for a range in the order of its keys, without filters.
func IsPlainList(r *pb.RangeRequest) bool {
	return len(r.RangeEnd) > 0 && r.SortTarget == pb.RangeRequest_KEY && DefaultOrder(r) && !HasRevisionFilters(r)
}

// HasRevisionFilters reports whether the request has any of the four limits for revisions.
func HasRevisionFilters(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// withinRevisions reports whether the row is within the request's limits for revisions.
func withinRevisions(row *sqlstore.Row, r *pb.RangeRequest) bool {
	mod := row.ID.Rev()
	return (r.MaxModRevision == 0 || mod <= r.MaxModRevision) &&
		(r.MinModRevision == 0 || mod >= r.MinModRevision) &&
		(r.MaxCreateRevision == 0 || row.Create <= r.MaxCreateRevision) &&
		(r.MinCreateRevision == 0 || row.Create >= r.MinCreateRevision)
}

// KeyValue returns a row as a message of etcd.
func KeyValue(row *sqlstore.Row) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: row.KeyBytes(), CreateRevision: row.Create, ModRevision: row.ID.Rev(),
		Version: row.Version, Value: row.Value, Lease: row.Lease,
	}
}
