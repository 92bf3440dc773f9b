package main

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// watchOf returns the request for a watcher of a prefix.
func watchOf(prefix string) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix)}
}

// watch creates watchers on one stream, calls change unless it is nil, and waits for a number of events.
func (c *caller) watch(watchers []*pb.WatchCreateRequest, change func() error, events int) error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	stream, err := pb.NewWatchClient(c.conn).Watch(ctx)
	if err != nil {
		return err
	}

	go func() { // ends after the last request, or with the stream; Recv then returns the error
		for _, r := range watchers {
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		}
	}()

	changed := make(chan error, 1)
	created, received := 0, 0
	for created < len(watchers) || received < events {
		resp, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("after %d events: %w (%w)", received, err, context.Cause(ctx))
		}
		if resp.Canceled {
			return fmt.Errorf("a watcher was canceled: %s", resp.CancelReason)
		}
		received += len(resp.Events)
		if !resp.Created {
			continue
		}

		created++
		if created == len(watchers) && change != nil {
			go func() { // ends with change
				err := change()
				if err != nil {
					cancel(err)
				}
				changed <- err
			}()
		}
	}

	if change != nil {
		err = <-changed
	}
	return expect("events", received, events, err)
}

// resumeAll returns a call's function that reads the second versions of the scattered keys from the history.
func resumeAll(withPrevious bool) func(*caller) error {
	return func(c *caller) error {
		r := watchOf(scattered)
		r.StartRevision, r.PrevKv = c.oldRev+1, withPrevious
		return c.watch([]*pb.WatchCreateRequest{r}, nil, c.keys)
	}
}

// resumeFew returns a call's function for 100 watchers that resume after many changes of other keys. Each watches its
// own keys below a prefix, which have changed once.
func resumeFew(prefix string, keysOfEach int) func(*caller) error {
	return func(c *caller) error {
		var watchers []*pb.WatchCreateRequest
		for i := range hotKeys {
			watchers = append(watchers, &pb.WatchCreateRequest{
				Key: keyNumber(prefix, i*keysOfEach), RangeEnd: keyNumber(prefix, (i+1)*keysOfEach),
				StartRevision: c.oldRev + 1,
			})
		}
		return c.watch(watchers, nil, hotKeys*keysOfEach)
	}
}

func resumeCalls() []call {
	return []call{
		{name: "resume.quiet", title: "100 quiet watchers resume", run: resumeFew(hot, 1)},
		{name: "resume.few", title: "100 watchers resume, with 50 scattered events each",
			run: resumeFew(scattered, 50)},
		{name: "resume.events", title: "a watcher resumes, with an event for each key", run: resumeAll(false)},
		{name: "resume.prev", title: "the same with previous values", run: resumeAll(true)},
	}
}

// watchDeletion returns a call in which a watcher gets the deletion of a prefix.
func watchDeletion(name, title string, change func(*pb.WatchCreateRequest)) call {
	return onFilled(name, title, func(c *caller, prefix string) error {
		r := watchOf(prefix)
		change(r)
		return c.watch([]*pb.WatchCreateRequest{r}, func() error { return c.removePrefix(prefix, false) }, c.keys)
	})
}

func liveWatchCalls() []call {
	return []call{
		{name: "watch.create", title: "new watchers", run: func(c *caller) error {
			var watchers []*pb.WatchCreateRequest
			for i := range c.requests {
				r := &pb.WatchCreateRequest{Key: keyNumber("/unchanged/", i), ProgressNotify: true}
				watchers = append(watchers, r)
			}
			return c.watch(watchers, nil, 0)
		}},
		onFilled("watch.puts", "puts for a watcher with previous values", func(c *caller, prefix string) error {
			r := watchOf(prefix)
			r.PrevKv, r.Filters = true, []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}
			put := repeated(func(c *caller, i int) error {
				return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: c.anyKey(prefix, i), Value: valueNumber(i)}))
			})
			return c.watch([]*pb.WatchCreateRequest{r}, func() error { return put(c) }, c.requests)
		}),
		watchDeletion("watch.delete", "a watched deletion of a prefix", func(*pb.WatchCreateRequest) {}),
		watchDeletion("watch.delete.prev", "the same with previous values", func(r *pb.WatchCreateRequest) {
			r.PrevKv = true
		}),
		watchDeletion("watch.delete.fragments", "the same in fragments", func(r *pb.WatchCreateRequest) {
			r.PrevKv, r.Fragment = true, true
		}),
	}
}
