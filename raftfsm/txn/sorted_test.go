package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/sqlstore"
)

// TestASortedPageKeepsOnlyItsLimit compares pages of a large range with the beginning of the whole list.
func TestASortedPageKeepsOnlyItsLimit(t *testing.T) {
	const keys = 36_000
	m, random := newState(t), rand.New(rand.NewPCG(1, 141))
	for range 2 * keys {
		m.state.kv.Begin(0)
		m.state.kv.Put(fmt.Sprintf("k%05d", random.IntN(keys)), fmt.Append(nil, random.IntN(keys)), random.Int64N(2))
		m.state.kv.End()
	}
	m.publish()

	for target := range pb.RangeRequest_VALUE + 1 {
		for order := range pb.RangeRequest_DESCEND + 1 {
			r := &pb.RangeRequest{
				Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: target, SortOrder: order, MinModRevision: 100,
				Revision: m.store.Rev() - random.Int64N(2)*1000, KeysOnly: random.IntN(2) == 0,
			}
			all, _, _ := readKeeping(t, m, r)
			limits := []int{1, 300}
			if target == pb.RangeRequest_KEY && order == pb.RangeRequest_DESCEND {
				limits = append(limits, len(all))
			}
			for _, limit := range limits {
				r.Limit = int64(limit)
				checkPage(t, m, r, all)
			}
		}
	}
}

// readKeeping returns the rows and the response for a range, and how many bytes it has kept in memory.
func readKeeping(t *testing.T, m *storedState, r *pb.RangeRequest) (
	rows []*sqlstore.Row, resp *pb.RangeResponse, kept int,
) {
	t.Helper()
	keep := func(bytes int) error {
		kept += bytes
		return nil
	}
	resp, err := Each(m.store.View(), r, keep, func(row *sqlstore.Row) error {
		rows = append(rows, row)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows, resp, kept
}

// checkPage checks that the page for r is the beginning of all. Rows that compare as equal may differ.
func checkPage(t *testing.T, m *storedState, r *pb.RangeRequest, all []*sqlstore.Row) {
	t.Helper()
	rows, resp, kept := readKeeping(t, m, r)
	limit := int(r.Limit)
	if limit < len(all) && kept > selectionBytes+1000 {
		t.Errorf("%v: kept %d bytes", r, kept)
	}
	if resp.More != (limit < len(all)) || resp.Count < int64(len(all)) {
		t.Errorf("%v: got %v, for %d rows", r, resp, len(all))
	}

	at, _ := atRevision(m.store.View(), r.Revision)
	isEqual := func(a, b *sqlstore.Row) bool {
		wholeA, _ := at.Get(a.Key)
		wholeB, _ := at.Get(b.Key)
		isIntact := a.ID == wholeA.ID && a.Version == wholeA.Version && (r.KeysOnly || a.Lease == wholeA.Lease)
		return isIntact && comparison(r)(wholeA, wholeB) == 0
	}
	if !slices.EqualFunc(rows, all[:limit], isEqual) {
		t.Errorf("%v: the page is not the beginning of the list", r)
	}
}
