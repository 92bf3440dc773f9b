// Package raftfsm replicates commands between the members and applies them in the same order at each
// of them. It answers: what has the cluster agreed on?
//
// The parts:
//
//   - A Node runs raft on one member. hashicorp/raft is the algorithm, package raftlog the log.
//   - The proposer puts commands into entries. Commands that arrive while the log is being written
//     share the next entry. Each proposer gets the result of its own command when the entry is applied.
//   - The fsm applies committed entries to the state and the store.
//   - Package transport carries raft's calls, and sends entries and commits earlier than raft does.
//   - The reader confirms indexes for linearizable reads, the elector replaces a leader sooner than raft would, the
//     trimmer bounds the log, and the v2Expirer removes expired v2 keys.
//   - The fetcher gets committed entries from other members while this member's disk hangs.
//   - Package raftlog keeps the log, the term and the vote on disk. Package logdir has the other
//     files of that folder, and package entry the bytes of an entry.
//
// A write waits for one thing on disk, the raft log. SQLite is written later.
//
// Invariants (DESIGN.md beside this file says how each is kept):
//
//	I3  An entry is removed from the raft log only when SQLite has it, synced.
//	I6  Applying an entry at or below the applied index changes nothing.
//	I7  A linearizable read uses an index that the leader has confirmed after the read began.
//	I9  First the view is replaced, then the watchers are notified, then the proposers are answered.
package raftfsm
