// Package witness answers: how does a machine vote without having the data?
//
// A witness is a voter of raft that only answers the requests of boards (package link). It stores its term, its
// vote, a base, and the batches of entries after the base, which it cannot read. The base is like a snapshot without
// data: the position of a committed entry.
//
// Invariants:
//
//  1. Whatever a response promises is on disk.
//  2. The base is committed. The base on disk never moves back; the one in memory may be ahead of it.
//  3. An ID belongs to one history of votes. A witness that has lost its state gets a new ID.
//  4. Damage never makes it vote for a board that may lack an entry which the witness has acknowledged.
//
// DESIGN.md says why nothing is lost. Package raftfsm decides what the witness is sent, and package cluster makes it a
// member.
package witness
