package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"time"

	"limpet/raftfsm/internal/raftlog"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

// ErrRepairAtStart means that the member must be stopped and started again. Its next start repairs the raft log.
var ErrRepairAtStart = errors.New("the member starts again to repair its raft log")

// checkOldSegmentsAfter is the time after a start at which the segments are read that the start has skipped.
const checkOldSegmentsAfter = 5 * time.Second

// CheckLog does what the function CheckLog does, for this member's log. It returns nil if the log is whole. Otherwise
// it counts and repairs the damage; if that needs a new start, it calls OnBroken with ErrRepairAtStart.
//
// It reads through the page cache, which the scrub has filled from the device, slowly.
func (n *Node) CheckLog(ctx context.Context) error {
	findings, err := checkLogFiles(ctx, n.cfg.Dir, new(raftlog.Scope))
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
	if n.repairWhileOpen(d) {
		n.cfg.Damage.Repaired(d.File, "the file is replaced, or no longer needed; nothing is lost")
		return
	}
	n.cfg.OnBroken(fmt.Errorf("%w: %w", d, ErrRepairAtStart))
}

// repairWhileOpen reports whether it has repaired the damage.
func (n *Node) repairWhileOpen(d *LogDamage) bool {
	if n.logs.HasMetadataIn(d.File) {
		return n.logs.RewriteMetadata() == nil
	}
	last, err := n.logs.LastIndex()
	isOld := d.Last > 0 && d.Last < last && d.Last <= n.snaps.index.Load()
	if err != nil || !isOld {
		return false
	}
	n.log.Warn(trimmedText, "last", d.Last)
	return n.logs.DropDamaged(d) == nil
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

// checkOldSegments reads an entry of each segment that the start has skipped. The first read checks the whole segment.
func (n *Node) checkOldSegments(indexes []uint64) {
	if len(indexes) == 0 || !wait.Sleep(n.ctx.Done(), checkOldSegmentsAfter) {
		return
	}
	for _, index := range indexes {
		if n.ctx.Err() == nil {
			_, _ = n.logs.TermAt(index) // onLogDamage gets any damage
		}
	}
}

// noteLogRepaired ends all findings in the folder of the log.
func (n *Node) noteLogRepaired(how string) {
	dir := filepath.Clean(n.cfg.Dir)
	for _, f := range n.cfg.Damage.Summary().Unrepaired {
		if filepath.Dir(f.File) == dir {
			n.cfg.Damage.Repaired(f.File, how)
		}
	}
}
