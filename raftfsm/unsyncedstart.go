package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

const (
	// rewriteRetryPause is the pause between two attempts to write the end of the log again.
	rewriteRetryPause = time.Second
	// noElectionTimeout is so long that raft never starts an election.
	noElectionTimeout = 10 * 365 * 24 * time.Hour
)

// gatedTransport holds back the calls of other members until open is called.
type gatedTransport struct {
	*witnessTransport
	rpcs chan raft.RPC
}

// Consumer implements raft.Transport.
func (t *gatedTransport) Consumer() <-chan raft.RPC { return t.rpcs }

// open passes calls to raft until done is closed.
func (t *gatedTransport) open(done <-chan struct{}) {
	for {
		select {
		case rpc := <-t.Transport.Consumer():
			select {
			case t.rpcs <- rpc:
			case <-done:
				return
			}
		case <-done:
			return
		}
	}
}

// startUnsynced starts raft on a log whose end may be only in the page cache. Until it is on disk,
// raft accepts and confirms no entries, does not vote and starts no election. Meanwhile this member
// answers serializable reads from its database.
func (n *Node) startUnsynced(conf *raft.Config, logs raft.LogStore, stable raft.StableStore) error {
	t := &gatedTransport{n.witness, make(chan raft.RPC)}
	if err := n.newRaft(withoutElections(conf), logs, stable, t); err != nil {
		return err
	}
	n.log.Error("the raft log cannot be written: until it can, this member only serves serializable reads",
		"error", n.logs.DiskErr())
	// Owner: Node; ends when Close cancels ctx.
	n.wg.Go(func() {
		for n.logs.Unsynced() {
			if !wait.Sleep(n.ctx.Done(), rewriteRetryPause) {
				return
			}
			_ = n.logs.SyncEnd() // the first error was logged
		}
		if n.lost.areMissing() || n.takePart(conf, "the raft log can be written") {
			t.open(n.ctx.Done())
		}
	})
	return nil
}

// withoutElections returns conf with timeouts after which raft never starts an election.
func withoutElections(conf *raft.Config) *raft.Config {
	idle := *conf
	idle.HeartbeatTimeout, idle.ElectionTimeout = noElectionTimeout, noElectionTimeout
	return &idle
}

// takePart makes raft take part in the cluster from now on, with the timeouts of conf.
func (n *Node) takePart(conf *raft.Config, why string) bool {
	timeouts := n.raft.ReloadableConfig()
	timeouts.HeartbeatTimeout, timeouts.ElectionTimeout = conf.HeartbeatTimeout, conf.ElectionTimeout
	if err := n.raft.ReloadConfig(timeouts); err != nil {
		n.log.Error("raft does not accept its timeouts", "error", err)
		return false
	}
	n.log.Info(why + ": this member takes part in the cluster again")
	return true
}
