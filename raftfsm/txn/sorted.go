package txn

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/sqlstore"
)

// selectionBytes is how many bytes of rows a sorted range keeps before it drops those beyond its limit. Below that,
// rows that compare as equal have etcd's order, which depends on all rows. Above, the lower keys are preferred. It
// is a constant, so that all members give the same answer, and it fits into the answers of a member with 64 MiB.
const selectionBytes = 2 << 20

// rangeSorted reads a range for which all rows must be seen before the first one can be returned. It keeps them
// without values, unless it sorts by value.
func rangeSorted(
	at sqlstore.View, end string, r *pb.RangeRequest, resp *pb.RangeResponse,
	keep func(int) error, fn func(*sqlstore.Row) error,
) error {
	byValue := r.SortTarget == pb.RangeRequest_VALUE
	selected := selection{request: r, compare: comparison(r), keep: keep, dropAt: selectionBytes}
	o := sqlstore.RangeOptions{Limit: rangeLimit(r), KeysOnly: !byValue, NoLeases: true, CountOnly: r.CountOnly}
	count, err := at.Each(string(r.Key), end, o, selected.add)
	if err != nil {
		return err
	}

	rows := selected.sorted()
	resp.Count = int64(count)
	resp.More = selected.last != nil
	if r.Limit > 0 && int64(len(rows)) > r.Limit {
		rows, resp.More = rows[:r.Limit], true
	}

	if !byValue && !r.KeysOnly {
		return at.Values(rows, fn)
	}
	for _, row := range rows {
		if err := fn(row); err != nil {
			return err
		}
	}
	return nil
}

// selection collects the rows of a sorted or filtered range. With a limit, its memory does not depend on the size of
// the range.
type selection struct {
	request *pb.RangeRequest
	compare func(a, b *sqlstore.Row) int // the order of the response
	keep    func(bytes int) error        // see Each; may be nil

	rows   []*sqlstore.Row
	bytes  int           // of rows
	kept   int           // the sum of the arguments of keep, which is the highest value of bytes
	dropAt int           // the value of bytes at which rows beyond the limit are dropped
	last   *sqlstore.Row // the last row within the limit when rows were dropped; nil if none were
}

// add takes the next row in the order of the keys.
func (s *selection) add(row *sqlstore.Row) error {
	isBeyondLimit := s.last != nil && s.compare(row, s.last) >= 0
	if isBeyondLimit || !withinRevisions(row, s.request) {
		return nil
	}

	if s.request.SortTarget != pb.RangeRequest_VALUE && row.Value != nil {
		light := *row
		light.Value = nil
		row = &light
	}
	s.rows = append(s.rows, row)
	s.bytes += keptBytes(row)

	if more := s.bytes - s.kept; more > 0 && s.keep != nil {
		s.kept = s.bytes
		if err := s.keep(more); err != nil {
			return err
		}
	}
	if limit := s.request.Limit; limit > 0 && int64(len(s.rows)) > limit && s.bytes >= s.dropAt {
		s.dropBeyondLimit()
	}
	return nil
}

func keptBytes(row *sqlstore.Row) int { return sqlstore.RowOverhead + len(row.Value) }

func (s *selection) dropBeyondLimit() {
	s.sortWithKeys()
	s.rows = slices.Delete(s.rows, int(s.request.Limit), len(s.rows))
	s.last = s.rows[len(s.rows)-1]

	s.bytes = 0
	for _, row := range s.rows {
		s.bytes += keptBytes(row)
	}
	s.dropAt = max(selectionBytes, s.bytes+s.bytes/2)
}

func (s *selection) sortWithKeys() {
	slices.SortFunc(s.rows, func(a, b *sqlstore.Row) int {
		if order := s.compare(a, b); order != 0 {
			return order
		}
		return strings.Compare(a.Key, b.Key)
	})
}

// sorted returns the rows in the order of the response. They may be more than the limit.
func (s *selection) sorted() []*sqlstore.Row {
	if s.last == nil {
		Order(s.rows, s.request)
	} else {
		s.sortWithKeys()
	}
	return s.rows
}

// Order sorts rows, which are in the order of their keys, as etcd does. Equal ones get the same order, since it is the
// same algorithm (sort.Sort, which is not stable) for the same input.
func Order(rows []*sqlstore.Row, r *pb.RangeRequest) {
	if r.SortTarget != pb.RangeRequest_KEY || r.SortOrder == pb.RangeRequest_DESCEND {
		sort.Sort(rowSorter{rows, comparison(r)})
	}
}

// comparison returns the order of a response. Without an order, it is ascending.
func comparison(r *pb.RangeRequest) func(a, b *sqlstore.Row) int {
	ascending := ascendingBy(r.SortTarget)
	if r.SortOrder == pb.RangeRequest_DESCEND {
		return func(a, b *sqlstore.Row) int { return ascending(b, a) }
	}
	return ascending
}

func ascendingBy(target pb.RangeRequest_SortTarget) func(a, b *sqlstore.Row) int {
	switch target {
	case pb.RangeRequest_VERSION:
		return func(a, b *sqlstore.Row) int { return cmp.Compare(a.Version, b.Version) }
	case pb.RangeRequest_CREATE:
		return func(a, b *sqlstore.Row) int { return cmp.Compare(a.Create, b.Create) }
	case pb.RangeRequest_MOD:
		return func(a, b *sqlstore.Row) int { return cmp.Compare(a.ID.Rev(), b.ID.Rev()) }
	case pb.RangeRequest_VALUE:
		return func(a, b *sqlstore.Row) int { return bytes.Compare(a.Value, b.Value) }
	default:
		return func(a, b *sqlstore.Row) int { return strings.Compare(a.Key, b.Key) }
	}
}

type rowSorter struct {
	rows    []*sqlstore.Row
	compare func(a, b *sqlstore.Row) int
}

func (s rowSorter) Len() int           { return len(s.rows) }
func (s rowSorter) Less(i, j int) bool { return s.compare(s.rows[i], s.rows[j]) < 0 }
func (s rowSorter) Swap(i, j int)      { s.rows[i], s.rows[j] = s.rows[j], s.rows[i] }
