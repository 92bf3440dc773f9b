package main

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func putNew(c *caller, i int) error {
	return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: keyNumber("/new/", i), Value: valueNumber(i)}))
}

// createAndUpdate writes a key twice, as Kubernetes does.
func createAndUpdate(c *caller, i int) error {
	key, rev := keyNumber("/updated/", i), int64(0)
	for pass := range 2 {
		isUnchanged := &pb.Compare_ModRevision{ModRevision: rev}
		resp, err := c.kv.Txn(c.ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: isUnchanged}},
			Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Value: valueNumber(i + pass)})},
			Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: key})},
		})
		if err != nil {
			return err
		}
		if !resp.Succeeded {
			return errors.New("an update has met another revision")
		}
		rev = resp.Header.Revision
	}
	return nil
}

func putObject(c *caller, i int) error {
	value, err := objectValue(i)
	if err != nil {
		return err
	}
	return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: keyNumber("/objects/", i), Value: []byte(value)}))
}

// remove sends a deletion that must delete some number of keys.
func (c *caller) remove(r *pb.DeleteRangeRequest, want int) error {
	resp, err := c.kv.DeleteRange(c.ctx, r)
	if r.PrevKv {
		err = expect("previous values", len(resp.GetPrevKvs()), want, err)
	}
	return expect("deletions", int(resp.GetDeleted()), want, err)
}

func (c *caller) removePrefix(prefix string, withValues bool) error {
	r := &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix), PrevKv: withValues}
	return c.remove(r, c.keys)
}

// onFilled returns a call that needs the keys of a prefix of its own.
func onFilled(name, title string, run func(c *caller, prefix string) error) call {
	prefix := "/" + name + "/"
	return call{name: name, title: title, prepare: filled(prefix), run: func(c *caller) error { return run(c, prefix) }}
}

// onEachFilled is onFilled for a request that is repeated, each time with another key.
func onEachFilled(name, title string, request func(c *caller, key []byte) error) call {
	return onFilled(name, title, func(c *caller, prefix string) error {
		return c.repeat(c.requests, func(i int) error { return request(c, c.anyKey(prefix, i)) })
	})
}

func writeCalls() []call {
	return []call{
		{name: "put", title: "puts", run: repeated(putNew)},
		{name: "put.objects", title: "puts of objects of 3 to 30 KiB", run: repeated(putObject)},
		{name: "put.large", title: "puts of 1.4 MB", run: fillLarge},
		onEachFilled("put.prev", "puts that return the previous value", func(c *caller, key []byte) error {
			return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: key, Value: valueNumber(0), PrevKv: true}))
		}),
		onEachFilled("put.ignore", "puts that keep value and lease", func(c *caller, key []byte) error {
			return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: key, IgnoreValue: true, IgnoreLease: true}))
		}),
		{name: "txn.update", title: "updates as by Kubernetes", run: repeated(createAndUpdate)},
		{name: "txn.puts", title: "transactions of 128 puts", run: filled("/batches/")},
		onEachFilled("txn.nested", "nested transactions that compare a value", func(c *caller, key []byte) error {
			inner := &pb.TxnRequest{
				Compare: []*pb.Compare{hasValue(key, nil)},
				Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Value: valueNumber(0)})},
			}
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}
			return c.succeed(&pb.TxnRequest{Success: []*pb.RequestOp{op}})
		}),
		onFilled("txn.put.gets", "transactions of a put and 127 gets", func(c *caller, prefix string) error {
			return c.repeat(largeTxns*c.scale, func(i int) error {
				put := putOp(&pb.PutRequest{Key: keyNumber("/beside/", i)})
				return c.succeed(&pb.TxnRequest{Success: append(c.manyGets(prefix, i), put)})
			})
		}),
		onEachFilled("delete", "deletions that return the previous value", func(c *caller, key []byte) error {
			return c.remove(&pb.DeleteRangeRequest{Key: key, PrevKv: true}, 1)
		}),
		onFilled("delete.prefix", "a deletion of a prefix", func(c *caller, prefix string) error {
			return c.removePrefix(prefix, false)
		}),
		onFilled("delete.prefix.prev", "the same with the previous values", func(c *caller, prefix string) error {
			return c.removePrefix(prefix, true)
		}),
	}
}

// compactAll compacts to the newest revision, and waits until the rows are deleted.
func compactAll(c *caller) error {
	rev, err := c.revision()
	if err != nil {
		return err
	}
	return errorOf(c.kv.Compact(c.ctx, &pb.CompactionRequest{Revision: rev, Physical: true}))
}

func compactionCalls() []call {
	const passes = 4
	overwrite := func(c *caller) error {
		for pass := range passes {
			if err := c.fill(scattered, pass); err != nil {
				return err
			}
		}
		return nil
	}
	overwriteHalf := func(c *caller) error {
		if err := c.fill("/half/", 0); err != nil {
			return err
		}
		return c.putAll("/half/", upTo(c.keys/2), 1, 0)
	}

	return []call{
		{name: "compact", title: "a compaction of three old versions of each key", prepare: overwrite, run: compactAll},
		{name: "compact.scattered", title: "a compaction of every other row", prepare: overwriteHalf, run: compactAll},
		{name: "defragment", title: "Defragment", prepare: filled("/kept/"), run: func(c *caller) error {
			return errorOf(pb.NewMaintenanceClient(c.conn).Defragment(c.ctx, new(pb.DefragmentRequest)))
		}},
	}
}

func followerCalls() []call {
	return []call{
		{name: "follower.get", title: "gets at a follower", run: repeated(getOnDisk)},
		{name: "follower.list", title: "a list at a follower", run: listOf(scattered, nil)},
		{name: "follower.pages", title: "a list in pages at a follower", run: listedBy(listPaged, scattered)},
		{name: "follower.put", title: "puts through a follower", run: repeated(putNew)},
		{name: "follower.update", title: "updates through a follower", run: repeated(createAndUpdate)},
		{name: "follower.objects", title: "puts of objects through a follower", run: repeated(putObject)},
		keepAliveCalls("follower.keepalive", "keep-alives through a follower", 1),
		{name: "follower.delete", title: "a deletion of a prefix with its values, through a follower",
			run: func(c *caller) error { return c.removePrefix(scattered, true) }},
	}
}
