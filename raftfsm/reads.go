package raftfsm

import (
	"context"
	"errors"
	"time"

	"limpet/internal/wait"
)

// readRetryPause is the time between two attempts of a read to find a leader (etcd: 500 ms).
const readRetryPause = 50 * time.Millisecond

// readRequest is a read that waits until the store is up to date.
type readRequest struct {
	ctx  context.Context
	done chan error // of capacity 1
}

// ReadIndex returns when the published view has every write that was acknowledged before the call,
// by any member (I7). If there is no leader, it waits for one until ctx ends.
func (n *Node) ReadIndex(ctx context.Context) error {
	if n.ReadsLocally() {
		return nil
	}
	if err := n.DiskErr(); err != nil {
		return err // this member applies nothing new
	}
	r := &readRequest{ctx, make(chan error, 1)}
	select {
	case n.readRequests <- r:
	case <-ctx.Done():
		return ctx.Err()
	case <-n.ctx.Done():
		return ErrStopped
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-n.ctx.Done():
		return ErrStopped
	}
}

// ReadsLocally reports whether the published view is always up to date. This holds if this member
// leads and is the only voter: no other member can acknowledge a write, and this one acknowledges a
// write only after publishing it.
func (n *Node) ReadsLocally() bool { return n.leading.Load() && n.soleVoter() }

// serveReads confirms one index for all waiting reads. Reads that arrive meanwhile wait for the
// next index, since writes may have been acknowledged after the leader confirmed the current one.
func (n *Node) serveReads() {
	for {
		var waiting []*readRequest
		select {
		case <-n.ctx.Done():
			return
		case r := <-n.readRequests:
			waiting = append(waiting, r)
		}
		for len(waiting) > 0 {
			waiting = n.collectReads(waiting, 0)
			if err := n.awaitConfirmedIndex(); err != nil {
				waiting = n.collectReads(waiting, readRetryPause)
				continue
			}
			for _, r := range waiting {
				r.done <- nil
			}
			waiting = nil
		}
	}
}

// collectReads adds the reads that arrive within the given time. It returns earlier if a leader is
// seen. Reads whose callers have given up are removed.
func (n *Node) collectReads(waiting []*readRequest, within time.Duration) []*readRequest {
	timer := time.NewTimer(within)
	defer timer.Stop()
	for more := true; more; {
		select {
		case r := <-n.readRequests:
			waiting = append(waiting, r)
			continue
		default:
		}
		if within == 0 {
			break
		}
		select {
		case r := <-n.readRequests:
			waiting = append(waiting, r)
		case <-timer.C:
			more = false
		case <-n.leaderSeen:
			more = false
		case <-n.ctx.Done():
			return nil
		}
	}
	live := waiting[:0]
	for _, r := range waiting {
		if r.ctx.Err() == nil {
			live = append(live, r)
		}
	}
	return live
}

// awaitConfirmedIndex returns nil when the published view has every write that was acknowledged
// before the call.
func (n *Node) awaitConfirmedIndex() error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(n.ctx, confirmTimeout)
	defer cancel()
	index, err := n.ConfirmedIndex(ctx)
	if errors.Is(err, ErrNotLeader) {
		if leader := n.route().leader; leader == 0 || n.cfg.Peers == nil {
			err = ErrNoLeader
		} else {
			index, err = n.cfg.Peers.ReadIndex(ctx, leader)
		}
	}
	if err == nil {
		err = n.cfg.Store.WaitApplied(n.ctx, index)
	}
	if n.cfg.Observe.Wait != nil {
		n.cfg.Observe.Wait(time.Since(began), err != nil)
	}
	return err
}

// waitUntilCaughtUp runs at the start. It calls setReady when this member has everything that was
// acknowledged before it started. While the disk fails, ReadIndex returns an error at once; so
// there is a pause before each retry.
func (n *Node) waitUntilCaughtUp() {
	for n.ReadIndex(n.ctx) != nil {
		if !wait.Sleep(n.ctx.Done(), readRetryPause) {
			return
		}
	}
	n.setReady()
}
