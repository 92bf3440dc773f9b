package raftfsm

import (
	"time"

	"limpet/internal/wait"
)

const (
	// rewriteRetryPause is the pause between two attempts to write the end of the log again.
	rewriteRetryPause = time.Second
	// noElectionTimeout is so long that raft never starts an election.
	noElectionTimeout = 10 * 365 * 24 * time.Hour
)

// awaitWholeLog is for a start on a log whose end may be only in the page cache, or that has lost entries. It gives
// raft its timeouts when both are over. While the log is not synced, Node.screen refuses all calls, and this member
// answers serializable reads from its database.
func (n *Node) awaitWholeLog() {
	why := "the raft log can be written"
	if n.logs.Unsynced() {
		n.log.Error("the raft log cannot be written: until that is fixed, this member only serves serializable reads",
			"error", n.logs.DiskErr())
	}
	for n.logs.Unsynced() && wait.Sleep(n.ctx.Done(), rewriteRetryPause) {
		_ = n.logs.SyncEnd() // the first error was logged
	}
	if n.lost.areMissing() {
		why = "the raft log is complete"
		n.lost.awaitRestored()
	}
	if n.ctx.Err() != nil {
		return
	}
	timeouts := n.raft.ReloadableConfig()
	timeouts.HeartbeatTimeout, timeouts.ElectionTimeout = n.cfg.HeartbeatTimeout, n.cfg.ElectionTimeout
	if err := n.raft.ReloadConfig(timeouts); err != nil {
		n.log.Error("raft does not accept its timeouts", "error", err)
		return
	}
	n.log.Info(why + ": this member takes part in the cluster again")
}
