package raftfsm

import (
	"context"
	"fmt"

	"limpet/internal/wait"
)

// LocalProgress is how far this member has committed, applied and stored the log. The numbers only
// grow.
type LocalProgress struct {
	Committed uint64 // the highest index that this member knows to be committed
	Applied   uint64 // the last index applied in memory
	Durable   uint64 // the last index that the database on disk has
	Deferred  uint64 // the last index that the database leaves in the log on purpose, or else Durable
	Received  uint64 // number of pieces of other members' databases that have arrived
	// Adopting: a received database is replacing this member's. raft's main goroutine waits for
	// that.
	Adopting bool
}

// LocalProgress returns the current state.
func (n *Node) LocalProgress() LocalProgress {
	v := LocalProgress{
		Deferred: n.cfg.Store.Deferred(), Durable: n.cfg.Store.Durable(), Applied: n.cfg.Store.Applied(),
		Received: n.fsm.snaps.Received.Load(), Adopting: n.fsm.snaps.Adopting.Load(),
	}
	v.Committed = n.Committed() // read last, so that it is not below Applied
	return v
}

// DiskErr returns ErrLogFailed with the reason while a failing disk keeps this member from taking
// part in the cluster. During this time raft's main goroutine may hang.
func (n *Node) DiskErr() error {
	if err := n.logs.DiskErr(); err != nil {
		return fmt.Errorf("%w: %w", ErrLogFailed, err)
	}
	return nil
}

// CheckRaftLoop returns nil when raft's main goroutine has answered, or an error when ctx ends
// before. At a leader this costs a round of heartbeats. Concurrent calls share one question, so a
// goroutine that hangs is asked only once.
func (n *Node) CheckRaftLoop(ctx context.Context) error {
	n.loopCheckMu.Lock()
	asked := n.loopCheck
	if asked == nil {
		asked = make(chan struct{})
		n.loopCheck = asked
		// Owner: Node; ends with raft's answer, or with the Node. The answer itself does not matter, only that there
		// is one.
		go func() {
			_ = awaitFuture(n.ctx, n.raft.VerifyLeader())
			n.loopCheckMu.Lock()
			n.loopCheck = nil
			n.loopCheckMu.Unlock()
			close(asked)
		}()
	}
	n.loopCheckMu.Unlock()
	if !wait.For(ctx.Done(), asked) {
		return fmt.Errorf("raft's main goroutine does not answer: %w", ctx.Err())
	}
	return nil
}
