package txn

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/sqlstore"
)

// The operations of a transaction read their keys one by one. If they are many, these functions first load their rows
// together. That changes no result.

const (
	// minPreloaded is the lowest number of keys that are worth it.
	minPreloaded = 3
	// preloadBytes bounds what is loaded for one transaction.
	preloadBytes = 256 << 10
)

// preloadCompares loads the values of single keys that compares need.
func preloadCompares(view sqlstore.View, compares []*pb.Compare) {
	if len(compares) < minPreloaded {
		return
	}

	var keys []string
	for _, c := range compares {
		if c.Target == pb.Compare_VALUE && len(c.RangeEnd) == 0 {
			keys = append(keys, string(c.Key))
		}
	}
	view.Preload(keys, preloadBytes)
}

// preloadGets loads the values of single keys that operations read at the revision of the first one.
func preloadGets(view sqlstore.View, ops []*pb.RequestOp) {
	if len(ops) < minPreloaded {
		return
	}

	var keys []string
	var rev int64
	for _, op := range ops {
		r := op.GetRequestRange()
		if r == nil || len(r.RangeEnd) > 0 || r.KeysOnly || r.CountOnly {
			continue
		}
		if len(keys) == 0 {
			rev = r.Revision
		}
		if r.Revision == rev {
			keys = append(keys, string(r.Key))
		}
	}

	if at, err := atRevision(view, rev); err == nil {
		at.Preload(keys, preloadBytes)
	}
}
