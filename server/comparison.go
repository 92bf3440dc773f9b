package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/peer"
	"limpet/raftfsm"
	"limpet/scrub"
	"limpet/sqlstore"
)

// ErrRebuilt means that a member stopped after it had received the database of another one, since its own was wrong. When it
// starts again, it uses the new one. Rejoins returns true for it.
var ErrRebuilt = errors.New("this member had other data than most, or could not read its own: it has received theirs, and goes on with them when it starts again")

const (
	// compareTimeout limits how long another member may take to hash one part of its data.
	compareTimeout = time.Minute
	// compareRetry is the pause after a comparison that failed.
	compareRetry = time.Minute
)

// comparison compares the data of the members while this one leads, and answers the leader otherwise. It implements
// scrub.Members.
type comparison struct {
	server      *Server
	rebuildFrom chan uint64 // holds one: a member with the right data, if ours are wrong
}

func newComparison(s *Server) *comparison { return &comparison{s, make(chan uint64, 1)} }

// run compares the members' data regularly.
func (c *comparison) run(ctx context.Context) {
	(&scrub.Scrubber{Members: c, Interval: c.server.cfg.CompareEvery, RetryAfter: compareRetry, Logger: c.server.log}).Run(ctx)
}

func (c *comparison) self() uint64 { return c.server.dir.Identity().Member() }

// Leading implements scrub.Members.
func (c *comparison) Leading() bool { return c.server.node.Leading() }

// List implements scrub.Members.
func (c *comparison) List() []uint64 {
	out := []uint64{c.self()}
	for _, m := range c.server.node.Membership().Boards() {
		if m.ID != out[0] && m.Started() {
			out = append(out, m.ID)
		}
	}
	return out
}

// Now implements scrub.Members.
func (c *comparison) Now() (index uint64, rev int64) { return c.server.store.Newest() }

// Ask implements scrub.Members.
func (c *comparison) Ask(ctx context.Context, member uint64, q scrub.Question) (a scrub.Answer, err error) {
	if member == c.self() {
		return c.hashPart(ctx, q)
	}
	data, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	resp := new(wrapperspb.BytesValue)
	if err := c.server.local.Call(ctx, member, "Part", wrapperspb.Bytes(data), resp); err != nil {
		return a, err
	}
	return a, json.Unmarshal(resp.Value, &a)
}

// Rebuild implements scrub.Members.
func (c *comparison) Rebuild(ctx context.Context, member, from uint64) error {
	if member == c.self() {
		return c.requestRebuild(from)
	}
	return c.server.local.Call(ctx, member, "Rebuild", wrapperspb.UInt64(from), new(emptypb.Empty))
}

// Alarm implements scrub.Members.
func (c *comparison) Alarm(ctx context.Context, members []uint64) error {
	for _, id := range members {
		if err := c.server.raiseAlarm(ctx, id, pb.AlarmType_CORRUPT); err != nil {
			return fmt.Errorf("raise the alarm CORRUPT: %w", err)
		}
	}
	return nil
}

// hashPart hashes a part of this member's data.
func (c *comparison) hashPart(ctx context.Context, q scrub.Question) (a scrub.Answer, err error) {
	if c.server.node.Rebuilding() {
		return a, raftfsm.ErrRebuilding
	}
	if err := c.server.store.WaitApplied(ctx, q.Index); err != nil {
		return a, err
	}
	v, err := c.server.store.At(q.Rev)
	if errors.Is(err, sqlstore.ErrFuture) {
		// The leader has a higher revision at the same index. So the data differ, and no hash must match.
		return scrub.Answer{Through: q.Through}, nil
	}
	if err != nil {
		return a, err
	}
	p, err := v.HashPart(ctx, q.From, q.Through)
	if errors.Is(err, sqlstore.ErrUnreadable) {
		return scrub.Answer{Damage: err.Error()}, nil
	}
	return scrub.Answer{Through: p.Through, Sum: p.Sum[:]}, err
}

// peerMethods returns the methods that members call to compare their data and to get those of another member.
func (c *comparison) peerMethods() ([]grpc.MethodDesc, grpc.StreamDesc) {
	return []grpc.MethodDesc{
			builtMethod(c.server, "Part", func(ctx context.Context, r *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
				var q scrub.Question
				if err := json.Unmarshal(r.Value, &q); err != nil {
					return nil, err
				}
				a, err := c.hashPart(ctx, q)
				if err != nil {
					return nil, err
				}
				data, err := json.Marshal(a)
				return wrapperspb.Bytes(data), err
			}),
			builtMethod(c.server, "Rebuild", func(_ context.Context, r *wrapperspb.UInt64Value) (*emptypb.Empty, error) {
				return new(emptypb.Empty), c.requestRebuild(r.Value)
			}),
		}, peer.ByteStream("Image", func(ctx context.Context, index *wrapperspb.UInt64Value, w io.Writer) error {
			if !c.server.isBuilt() {
				return raftfsm.ErrStopped
			}
			return c.server.node.SendImage(ctx, index.Value, w)
		})
}

// requestRebuild makes runRebuilds get the data of another member.
func (c *comparison) requestRebuild(from uint64) error {
	select {
	case c.rebuildFrom <- from:
		return nil
	default:
		return raftfsm.ErrRebuilding
	}
}

// runRebuilds gets the data of another member when a comparison has found those of this member wrong. Then the member
// stops with ErrRebuilt.
func (c *comparison) runRebuilds(ctx context.Context) {
	s := c.server
	for {
		var from uint64
		select {
		case <-ctx.Done():
			return
		case from = <-c.rebuildFrom:
		}
		need := s.store.Stats().FileBytes
		if dir, free, _ := s.disks.NearlyFull(need); dir != "" {
			s.log.Error("this member has other data than most, or cannot read its own, and no space for theirs: make room", "folder", dir, "free", free, "need", need)
			continue
		}
		s.log.Error("this member has other data than most, or cannot read its own: getting theirs", "from", fmt.Sprintf("%x", from))
		err := s.node.Rebuild(ctx, func(ctx context.Context, index uint64, w io.Writer) error {
			return s.local.Receive(ctx, from, "Image", wrapperspb.UInt64(index), w)
		})
		if err == nil {
			s.fail(ErrRebuilt)
			return
		}
		if ctx.Err() == nil {
			s.log.Error("the data of another member could not be had; the next comparison asks again", "error", err)
		}
	}
}
