package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/sqlstore"
	"limpet/watch"
)

type watchServer struct {
	pb.UnsafeWatchServer
	s *Server
}

// errNegativeStart is etcd's error for a watch from a negative revision.
var errNegativeStart = errors.New("etcdserver: mvcc: required revision has been compacted")

// Watch implements pb.WatchServer. This goroutine sends, and another one receives. The stream continues after
// the client has closed its side.
func (ws *watchServer) Watch(g pb.Watch_WatchServer) error {
	stream := ws.s.cfg.Hub.NewStream()
	defer stream.Close()
	ctx, cancel := context.WithCancelCause(g.Context())
	defer cancel(nil)
	// Owner: this call; ends when the call returns, as Recv then fails.
	go func() {
		if err := ws.receive(ctx, g, stream); err != nil {
			cancel(err)
		}
	}()
	err := ws.send(ctx, g, stream)
	err = cmp.Or(context.Cause(ctx), err)
	if errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return wireError(err)
}

func (ws *watchServer) receive(ctx context.Context, g pb.Watch_WatchServer, stream *watch.Stream) error {
	for {
		req, err := g.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		switch r := req.RequestUnion.(type) {
		case *pb.WatchRequest_CreateRequest:
			err = ws.create(ctx, r.CreateRequest, stream)
		case *pb.WatchRequest_CancelRequest:
			err = stream.Cancel(ctx, r.CancelRequest.GetWatchId())
		case *pb.WatchRequest_ProgressRequest:
			stream.RequestProgress()
		}
		if err != nil {
			return err
		}
	}
}

func (ws *watchServer) create(ctx context.Context, r *pb.WatchCreateRequest, stream *watch.Stream) error {
	if r == nil {
		return nil
	}
	if r.StartRevision < 0 {
		return stream.Reject(ctx, errNegativeStart)
	}
	key := r.Key
	if len(key) == 0 {
		key = []byte{0}
	}
	if err := ws.permitted(ctx, key, r.RangeEnd); err != nil {
		return stream.Reject(ctx, err)
	}
	end, single := sqlstore.End(key, r.RangeEnd)
	req := watch.Request{
		ID:    r.WatchId,
		Span:  sqlstore.Span{Key: string(key), End: end, Single: single},
		Start: r.StartRevision, PrevKV: r.PrevKv, Progress: r.ProgressNotify, Fragment: r.Fragment,
	}
	for _, f := range r.Filters {
		req.NoPut = req.NoPut || f == pb.WatchCreateRequest_NOPUT
		req.NoDelete = req.NoDelete || f == pb.WatchCreateRequest_NODELETE
	}
	return stream.Watch(ctx, req)
}

// permitted returns an error, in the form for clients, unless the caller may read what it wants to watch. As
// in etcd, this is only checked at the start of a watch.
func (ws *watchServer) permitted(ctx context.Context, key, end []byte) error {
	c, err := ws.s.caller(ctx)
	if err == nil {
		err = ws.s.rules().Read(c, key, end)
	}
	return wireError(err)
}

func (ws *watchServer) send(ctx context.Context, g pb.Watch_WatchServer, stream *watch.Stream) error {
	// Streams that started at the same time get their progress at different times.
	every := ws.s.cfg.ProgressEvery
	ticker := time.NewTicker(every + rand.N(every/10+1))
	defer ticker.Stop()
	for {
		r, err := stream.Next(ctx, ticker.C)
		if err != nil {
			return err
		}
		if err := ws.sendOne(g, stream, &r); err != nil {
			return err
		}
	}
}

func (ws *watchServer) sendOne(g pb.Watch_WatchServer, stream *watch.Stream, r *watch.Response) error {
	switch {
	case r.Large && !r.Fragment:
		return ws.sendLarge(g, stream, r)
	case len(r.Events) > 0:
		return ws.sendEvents(g, stream, r)
	}
	out := &pb.WatchResponse{
		Header:  ws.s.fillIDs(&pb.ResponseHeader{Revision: r.Rev}),
		WatchId: r.ID, Created: r.Created, Canceled: r.Canceled, CompactRevision: max(r.Floor, 0),
	}
	switch {
	case errors.Is(r.Err, watch.ErrDuplicateID):
		out.CancelReason = "mvcc: duplicate watch ID provided on the WatchStream"
	case errors.Is(r.Err, watch.ErrEmptySpan):
		out.CancelReason = "mvcc: watcher range is empty"
	case r.Err != nil:
		out.CancelReason = r.Err.Error()
	}
	return g.Send(out)
}

// appendHead appends the fields of a response that come before its events.
func (ws *watchServer) appendHead(b []byte, r *watch.Response) []byte {
	return appendNumber(appendHeader(b, ws.s.header(r.Rev)), watchID, r.ID)
}

// sendEvents sends the events of r. If the watcher accepts fragments and the message would be larger than a
// request may be, it divides the message between events. All parts but the last say that more will follow.
func (ws *watchServer) sendEvents(g pb.Watch_WatchServer, stream *watch.Stream, r *watch.Response) error {
	limit := ws.s.cfg.MaxRequestBytes + MessageOverhead
	out := newMessage()
	defer freeMessage(out)
	*out = ws.appendHead(*out, r)
	head := len(*out)
	for _, e := range r.Events {
		prev, err := stream.Before(&e)
		if err != nil {
			stream.Fail(r.ID, err)
			return nil
		}
		if r.Fragment && len(*out) > head && len(*out)+fieldSize(eventSize(e.Row, prev)) >= limit {
			*out = appendNumber(*out, watchFragment, int64(1))
			if err := g.SendMsg(out); err != nil {
				return err
			}
			*out = (*out)[:head]
		}
		*out = appendEvent(*out, e.Row, prev)
	}
	return g.SendMsg(out)
}

// errLargeRevision ends a watcher if there is no memory for the events of one revision.
var errLargeRevision = errors.New("limpet: one revision has more events than this member has memory for; watch with fragments (clientv3 WithFragment), or without the versions before")

// sendLarge sends the events of r in one message. Without fragments, clients expect all events of a revision
// in one message, as etcd promises, so it cannot be divided. It uses the memory for responses. If that is too
// small, the watcher ends.
func (ws *watchServer) sendLarge(g pb.Watch_WatchServer, stream *watch.Stream, r *watch.Response) error {
	var a *wireResponse
	err := ws.s.withMemory(g.Context(), func(c *reservation) error {
		c.requests = nil // the gateway's request lasts as long as the stream, and would keep the memory
		a = &wireResponse{reservation: c}
		err := a.appendEvents(stream, r, ws.appendHead(nil, r))
		if err != nil {
			a.finish().Free()
		}
		return err
	})
	switch {
	case err == nil:
		return g.SendMsg(a)
	case g.Context().Err() != nil:
		return err
	case status.Code(err) == codes.ResourceExhausted:
		err = errLargeRevision
	}
	stream.Fail(r.ID, err)
	return nil
}

// appendEvents appends head and the events of r.
func (a *wireResponse) appendEvents(stream *watch.Stream, r *watch.Response, head []byte) error {
	if err := a.write(head); err != nil {
		return err
	}
	for _, e := range r.Events {
		prev, err := stream.Before(&e)
		if err != nil {
			return err
		}
		a.scratch = appendEvent(a.scratch[:0], e.Row, prev)
		if err := a.write(a.scratch); err != nil {
			return err
		}
	}
	return nil
}
