package main

import (
	"errors"
	"io"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The keys that fillForReads writes.
const (
	scattered = "/scattered/" // written twice, in random orders; caller.oldRev has the first versions
	ordered   = "/ordered/"   // written once, in their order
	large     = "/large/"
	hot       = "/hot/" // written last, so their rows are in memory

	largeKeys  = 4 // for each unit of the scale
	largeValue = 1_400_000
	hotKeys    = 100
	pageKeys   = 500
)

func fillScattered(c *caller) (err error) {
	if err := c.fill(scattered, 0); err != nil {
		return err
	}
	if c.oldRev, err = c.revision(); err != nil {
		return err
	}
	return c.fill(scattered, 1)
}

func fillForReads(c *caller) error {
	if err := fillLarge(c); err != nil {
		return err
	}
	if err := fillScattered(c); err != nil {
		return err
	}
	if err := c.putAll(ordered, upTo(c.keys), 0, 0); err != nil {
		return err
	}
	return c.putAll(hot, upTo(hotKeys), 0, 0)
}

func fillLarge(c *caller) error {
	value := []byte(strings.Join(values(largeValue/64), ""))
	return c.repeat(largeKeys*c.scale, func(i int) error {
		return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: keyNumber(large, i), Value: value}))
	})
}

// read sends a range request whose answer must have some number of keys.
func (c *caller) read(r *pb.RangeRequest, want int) error {
	resp, err := c.kv.Range(c.ctx, r)
	return expect("keys", len(resp.GetKvs()), want, err)
}

func getOnDisk(c *caller, i int) error {
	return c.read(&pb.RangeRequest{Key: c.anyKey(scattered, i)}, 1)
}

func getCalls() []call {
	return []call{
		{name: "get.memory", title: "gets of new rows", run: repeated(func(c *caller, i int) error {
			return c.read(&pb.RangeRequest{Key: keyNumber(hot, i%hotKeys)}, 1)
		})},
		{name: "get.disk", title: "gets of rows on disk", run: repeated(getOnDisk)},
		{name: "get.old", title: "gets at an old revision", run: repeated(func(c *caller, i int) error {
			return c.read(&pb.RangeRequest{Key: c.anyKey(scattered, i), Revision: c.oldRev}, 1)
		})},
		{name: "get.serializable", title: "serializable gets", run: repeated(func(c *caller, i int) error {
			return c.read(&pb.RangeRequest{Key: c.anyKey(ordered, i), Serializable: true}, 1)
		})},
		{name: "get.missing", title: "gets of missing keys", run: repeated(func(c *caller, i int) error {
			return c.read(&pb.RangeRequest{Key: keyNumber("/missing/", i)}, 0)
		})},
		{name: "get.keys", title: "gets without values", run: repeated(func(c *caller, i int) error {
			return c.read(&pb.RangeRequest{Key: c.anyKey(scattered, i), KeysOnly: true}, 1)
		})},
		{name: "get.range", title: "ranges of ten scattered keys", run: repeated(func(c *caller, i int) error {
			const n = 10
			first := i * 31 * n % c.keys
			r := &pb.RangeRequest{Key: keyNumber(scattered, first), RangeEnd: keyNumber(scattered, first+n)}
			return c.read(r, n)
		})},
		{name: "get.large", title: "gets of 1.4 MB", run: func(c *caller) error {
			keys := largeKeys * c.scale
			return c.repeat(3*keys, func(i int) error {
				return c.read(&pb.RangeRequest{Key: keyNumber(large, i%keys)}, 1)
			})
		}},
	}
}

// listOf returns a call's function that lists a prefix with one request. change sets the options.
func listOf(prefix string, change func(*caller, *pb.RangeRequest)) func(*caller) error {
	return func(c *caller) error {
		r := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix)}
		if change != nil {
			change(c, r)
		}

		want := c.keys
		if r.Limit > 0 || r.CountOnly {
			want = int(r.Limit)
		}
		return c.read(r, want)
	}
}

func sortedBy(target pb.RangeRequest_SortTarget, limit int64) func(*caller) error {
	return listOf(scattered, func(_ *caller, r *pb.RangeRequest) {
		r.SortTarget, r.SortOrder, r.Limit = target, pb.RangeRequest_DESCEND, limit
	})
}

// listedBy returns a call's function that lists a prefix in one of the ways of the row list.
func listedBy(list listFunc, prefix string) func(*caller) error {
	return func(c *caller) error {
		n, err := list(c.ctx, c.kv, prefix)
		return expect("keys", n, c.keys, err)
	}
}

func listCalls() []call {
	return []call{
		{name: "list.scattered", title: "a list of keys that were written in random order",
			run: listOf(scattered, nil)},
		{name: "list.ordered", title: "a list of keys that were written in their order", run: listOf(ordered, nil)},
		{name: "list.old", title: "a list at an old revision",
			run: listOf(scattered, func(c *caller, r *pb.RangeRequest) { r.Revision = c.oldRev })},
		{name: "list.keys", title: "a list without values",
			run: listOf(scattered, func(_ *caller, r *pb.RangeRequest) { r.KeysOnly = true })},
		{name: "list.keys.old", title: "a list without values at an old revision",
			run: listOf(scattered, func(c *caller, r *pb.RangeRequest) { r.KeysOnly, r.Revision = true, c.oldRev })},
		{name: "list.count", title: "a count",
			run: listOf(scattered, func(_ *caller, r *pb.RangeRequest) { r.CountOnly = true })},
		{name: "list.count.old", title: "a count at an old revision",
			run: listOf(scattered, func(c *caller, r *pb.RangeRequest) { r.CountOnly, r.Revision = true, c.oldRev })},
		{name: "list.pages", title: "a list in pages of 500", run: listedBy(listPaged, scattered)},
		{name: "list.stream", title: "RangeStream", run: listedBy(listStream, scattered)},
		{name: "list.descending", title: "a list in descending order", run: sortedBy(pb.RangeRequest_KEY, 0)},
		{name: "list.mod", title: "a list by revision", run: sortedBy(pb.RangeRequest_MOD, 0)},
		{name: "list.last", title: "the last key", run: sortedBy(pb.RangeRequest_KEY, 1)},
		{name: "list.newest", title: "the ten newest keys", run: sortedBy(pb.RangeRequest_CREATE, 10)},
		{name: "list.version", title: "ten keys by version", run: sortedBy(pb.RangeRequest_VERSION, 10)},
		{name: "list.value", title: "ten keys by value", run: sortedBy(pb.RangeRequest_VALUE, 10)},
		{name: "list.filter", title: "a page with a filter for revisions",
			run: listOf(scattered, func(c *caller, r *pb.RangeRequest) {
				r.MinModRevision, r.Limit = c.oldRev, pageKeys
			})},
	}
}

// manyGets returns as many gets as a transaction may have beside one other operation.
func (c *caller) manyGets(prefix string, number int) (gets []*pb.RequestOp) {
	for i := range txnOps - 1 {
		gets = append(gets, rangeOp(&pb.RangeRequest{Key: c.anyKey(prefix, number*txnOps+i)}))
	}
	return gets
}

// succeed sends a transaction whose compares must hold.
func (c *caller) succeed(txn *pb.TxnRequest) error {
	resp, err := c.kv.Txn(c.ctx, txn)
	if err == nil && !resp.Succeeded {
		return errors.New("a compare does not hold")
	}
	return expect("responses", len(resp.GetResponses()), len(txn.Success), err)
}

// hasValue returns a compare that reads the values of some keys, and holds.
func hasValue(key, end []byte) *pb.Compare {
	return &pb.Compare{
		Key: key, RangeEnd: end, Target: pb.Compare_VALUE, Result: pb.Compare_NOT_EQUAL,
		TargetUnion: &pb.Compare_Value{Value: []byte("other")},
	}
}

// largeTxns is the number of transactions with many operations for each unit of the scale.
const largeTxns = 20

func readTxnCalls() []call {
	return []call{
		{name: "txn.gets", title: "transactions of 127 gets", run: func(c *caller) error {
			return c.repeat(largeTxns*c.scale, func(i int) error {
				return c.succeed(&pb.TxnRequest{Success: c.manyGets(scattered, i)})
			})
		}},
		{name: "txn.compares", title: "transactions that compare 128 values", run: func(c *caller) error {
			return c.repeat(largeTxns*c.scale, func(number int) error {
				txn := new(pb.TxnRequest)
				for i := range txnOps {
					txn.Compare = append(txn.Compare, hasValue(c.anyKey(ordered, number*txnOps+i), nil))
				}
				return c.succeed(txn)
			})
		}},
		{name: "txn.range", title: "a compare of all values of a prefix", run: func(c *caller) error {
			return c.succeed(&pb.TxnRequest{Compare: []*pb.Compare{hasValue([]byte(scattered), prefixEnd(scattered))}})
		}},
	}
}

func wholeStoreCalls() []call {
	maintenance := func(c *caller) pb.MaintenanceClient { return pb.NewMaintenanceClient(c.conn) }
	return []call{
		{name: "status", title: "Status", run: repeated(func(c *caller, _ int) error {
			return errorOf(maintenance(c).Status(c.ctx, new(pb.StatusRequest)))
		})},
		{name: "alarms", title: "lists of alarms", run: repeated(func(c *caller, _ int) error {
			return errorOf(maintenance(c).Alarm(c.ctx, new(pb.AlarmRequest)))
		})},
		{name: "members", title: "MemberList", run: repeated(func(c *caller, _ int) error {
			return errorOf(pb.NewClusterClient(c.conn).MemberList(c.ctx, &pb.MemberListRequest{Linearizable: true}))
		})},
		{name: "hash", title: "Hash", run: func(c *caller) error {
			return errorOf(maintenance(c).Hash(c.ctx, new(pb.HashRequest)))
		}},
		{name: "hashkv", title: "HashKV", run: func(c *caller) error {
			return errorOf(maintenance(c).HashKV(c.ctx, new(pb.HashKVRequest)))
		}},
		{name: "snapshot", title: "Snapshot", run: func(c *caller) error {
			stream, err := maintenance(c).Snapshot(c.ctx, new(pb.SnapshotRequest))
			for err == nil {
				_, err = stream.Recv()
			}
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}},
	}
}
