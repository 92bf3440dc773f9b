package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"limpet/raftfsm/internal/logdir"
	"limpet/raftfsm/internal/raftlog"

	"github.com/hashicorp/raft"
)

// ErrRepairAtStart means that the member must be stopped and started again. Its next start repairs the raft log.
var ErrRepairAtStart = errors.New("the member starts again to repair its raft log")

// CheckLog does what the function CheckLog does, for this member's log. It returns nil if the log is whole. Otherwise
// it counts and repairs the damage; if that needs a new start, it calls OnBroken with ErrRepairAtStart.
//
// It reads through the page cache, which the scrub has filled from the device, slowly.
func (n *Node) CheckLog(ctx context.Context) error {
	findings, err := logdir.Check(ctx, n.cfg.Dir, new(raftlog.Scope))
	for _, d := range findings {
		n.onLogDamage(d)
		err = errors.Join(err, d)
	}
	return err
}

// onLogDamage handles damage that is found while the log is open. It may be called concurrently.
func (n *Node) onLogDamage(d *LogDamage) {
	if n.ctx.Err() != nil {
		return
	}
	n.cfg.Damage.Found(d.File, d.Err)
	if n.snaps.RepairWhileOpen(d) {
		n.cfg.Damage.Repaired(d.File, "the file is replaced, or no longer needed; nothing is lost")
		return
	}
	n.cfg.OnBroken(fmt.Errorf("%w: %w", d, ErrRepairAtStart))
}

// endRaftGoroutine is called on a goroutine of raft that has met a damaged entry. raft would panic, or go on without
// the entry. So the goroutine waits until the node is closed, which onLogDamage has asked for, and ends.
func (n *Node) endRaftGoroutine() {
	if n.raftStarted.Load() {
		<-n.ctx.Done()
		runtime.Goexit() // this runs raft's deferred calls, which answer that nothing was done
	}
}

// newRaft is raft.NewRaft, which panics if it cannot read an entry.
func (n *Node) newRaft(conf *raft.Config, logs raft.LogStore, stable raft.StableStore, t raft.Transport) (err error) {
	defer func() {
		cause := recover()
		if d, isDamaged := cause.(*LogDamage); isDamaged {
			err = d
		} else if cause != nil {
			panic(cause)
		}
	}()
	n.raft, err = raft.NewRaft(conf, n.fetcher.fsm, logs, stable, n.snaps, t)
	return err
}
