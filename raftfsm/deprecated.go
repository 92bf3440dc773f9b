package raftfsm

import (
	"context"

	"limpet/txn"
)

// Figures is the former name of SelfStats.
//
// Deprecated: Use SelfStats.
type Figures = SelfStats

// Appends is the former name of AppendStats.
//
// Deprecated: Use AppendStats.
type Appends = AppendStats

// Hearing is the former name of LeaderContact.
//
// Deprecated: Use LeaderContact.
type Hearing = LeaderContact

// Vitals is the former name of LocalProgress.
//
// Deprecated: Use LocalProgress.
type Vitals = LocalProgress

// Figures is the former name of SelfStats.
//
// Deprecated: Use SelfStats.
func (n *Node) Figures() SelfStats { return n.SelfStats() }

// Hear is the former name of LeaderContact.
//
// Deprecated: Use LeaderContact.
func (n *Node) Hear(leader, term uint64) LeaderContact { return n.LeaderContact(leader, term) }

// Vitals is the former name of LocalProgress.
//
// Deprecated: Use LocalProgress.
func (n *Node) Vitals() LocalProgress { return n.LocalProgress() }

// Turns is the former name of CheckRaftLoop.
//
// Deprecated: Use CheckRaftLoop.
func (n *Node) Turns(ctx context.Context) error { return n.CheckRaftLoop(ctx) }

// Submit is StartProposal for a caller that never gives up. The second argument is ignored.
//
// Deprecated: Use StartProposal.
func (n *Node) Submit(cmd txn.Command, _ []byte, w Waiter) error {
	_, err := n.StartProposal(cmd, w)
	return err
}
