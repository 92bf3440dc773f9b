package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/hashicorp/raft"
)

// awaitFuture returns the error of a future, or raft.ErrRaftShutdown when ctx ends: raft leaves some futures without
// an answer when it shuts down. It may be called once for a future.
//
// A future has the field ShutdownCh for this purpose, which raft sets only in its own futures. Their types are not
// exported, so reflection sets it. A goroutine that waited in place of the caller would never end.
func awaitFuture(ctx context.Context, f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer { // other futures have their error already
		quit := make(chan struct{})
		defer context.AfterFunc(ctx, func() { close(quit) })()
		v.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(quit))
	}
	return f.Error()
}

// fromRaftError returns the error of this package for the result of a future.
func fromRaftError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrEnqueueTimeout):
		return ErrNotLeader // the entry is in no log
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrAbortedByRestore):
		return ErrLeaderChanged
	case errors.Is(err, raft.ErrRaftShutdown):
		return ErrStopped
	}
	return fmt.Errorf("%w: %w", ErrLogFailed, err)
}
