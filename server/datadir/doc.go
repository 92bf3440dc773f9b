// Package datadir answers: which member does a data directory belong to?
//
// It reads and writes the small files that say so: the identity, the tokens, and where the raft log
// is. Other packages write the database, the raft log and the snapshots.
//
// Invariants:
//
//  1. A directory belongs to one process at a time, which holds its lock.
//  2. The identity is written first of all and removed last. A directory without it, but with other
//     folders or databases, belongs to another program and is never changed.
//  3. What follows from a file is done only after the file is durable.
//  4. Each small file is checked before it is used. Those that must not be lost have a copy (damage.CopiedFile).
//  5. A restore, a salvage and a rejoin replace the data in the same way (dataSwitch), and keep the old files.
//  6. A raft log below --wal-dir belongs to one directory. A copy of that directory never changes it (checkLogOwner).
package datadir
