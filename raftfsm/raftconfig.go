package raftfsm

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

func serverID(member uint64) raft.ServerID { return raft.ServerID(strconv.FormatUint(member, 16)) }

// memberID returns the member with a raft ID, 0 if limpet has not made the ID.
func memberID(id raft.ServerID) uint64 {
	n, _ := strconv.ParseUint(string(id), 16, 64)
	return n
}

// configuration returns a raft configuration in which all members have a vote.
func configuration(members []uint64) raft.Configuration {
	var c raft.Configuration
	for _, id := range members {
		c.Servers = append(c.Servers, raft.Server{ID: serverID(id), Address: raft.ServerAddress(serverID(id))})
	}
	return c
}

// Server is a member in raft's configuration.
type Server struct {
	ID    uint64
	Voter bool
}

// Servers returns the members in raft's configuration, sorted by ID. The configuration follows the
// Membership, with some delay.
func (n *Node) Servers() []Server {
	var out []Server
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		out = append(out, Server{memberID(s.ID), s.Suffrage == raft.Voter})
	}
	slices.SortFunc(out, func(a, b Server) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// AddServer adds a member to raft's configuration. If the member is in it already, voter makes it a
// voter.
func (n *Node) AddServer(id uint64, voter bool) error {
	n.transport.peer(serverID(id)).setRemoved(false)
	add := n.raft.AddNonvoter
	if voter {
		add = n.raft.AddVoter
	}
	return configurationError(awaitFuture(n.ctx.Done(), add(serverID(id), raft.ServerAddress(serverID(id)), 0, changeTimeout)))
}

// RemoveServer removes a member from raft's configuration.
func (n *Node) RemoveServer(id uint64) error {
	err := configurationError(awaitFuture(n.ctx.Done(), n.raft.RemoveServer(serverID(id), 0, changeTimeout)))
	if err == nil {
		n.transport.peer(serverID(id)).setRemoved(true)
	}
	return err
}

// configurationError returns the error of this package for the result of a change of raft's
// configuration.
func configurationError(err error) error {
	if err == nil {
		return nil
	}
	return fromRaftError(err)
}

// isVoter reports whether this member has a vote.
func (n *Node) isVoter() bool {
	for _, s := range n.Servers() {
		if s.ID == n.cfg.MemberID {
			return s.Voter
		}
	}
	return false
}

// soleVoter reports whether this member is the only one with a vote.
func (n *Node) soleVoter() bool {
	voters, self := 0, false
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters++
			self = self || memberID(s.ID) == n.cfg.MemberID
		}
	}
	return self && voters == 1
}

// otherVoters returns the voters except this member.
func (n *Node) otherVoters() []raft.ServerID {
	var out []raft.ServerID
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != serverID(n.cfg.MemberID) {
			out = append(out, s.ID)
		}
	}
	return out
}

// followers returns the other members of raft's configuration if this member leads in term, else
// nil.
func (n *Node) followers(term uint64) []raft.ServerID {
	if n.cfg.Peers == nil || !n.raftStarted.Load() || n.raft.State() != raft.Leader || n.raft.CurrentTerm() != term {
		return nil
	}
	var others []raft.ServerID
	self := serverID(n.cfg.MemberID)
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.ID != self {
			others = append(others, s.ID)
		}
	}
	return others
}
