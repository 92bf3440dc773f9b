// Package sqlstore stores every version of every key (MVCC), and the other replicated state, in a
// SQLite database. It answers: what is true, and what was true?
//
// All versions are rows of one table, revisions, to which new rows are only appended. An ordered
// index of the keys is kept in memory.
//
// The parts:
//
// - A Row is one version of one key. A Commit has all rows of one revision.
// - A View reads the state at one revision.
// - The Writer makes commits, in memory. There is only one.
// - The tail has the newest commits, in memory: all that are not in SQLite yet, and some that are.
// - The disk writer is the only goroutine that writes SQLite.
// - A Builder writes a new database file from the history of another store.
//
// Invariants (DESIGN.md beside this file says how each is kept):
//
//	I1  The effects of raft entry i, and the fact that i is applied, reach the disk in one SQLite transaction.
//	I2  Only the Writer changes the state in memory, with two exceptions: the disk writer removes compacted versions,
//	    and replaces the state when it adopts an image. Only the disk writer writes SQLite.
//	I3  Durable <= Applied. The tail keeps every commit that is not in SQLite.
//	I5  Rows at or above the compaction floor never change. A View at R >= floor returns exactly the state at R.
//	I10 A read returns what was written, or a Damage. That needs the checksums of schema 2.
//
// Other packages decide what a request means (txn), agree on the order of requests (raftfsm) and
// deliver events (watch).
package sqlstore
