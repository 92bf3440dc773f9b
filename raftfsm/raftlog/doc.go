// Package raftlog answers: what has raft stored on this member's disk, and will it still be there after a power cut?
//
// A Log has the files of hashicorp/raft-wal. raft sees it as View and Stable. A CommitMark
// remembers how much of it was committed. DESIGN.md has the reasons.
//
// Examine reads the files without changing them, and tells damage from an interrupted write. Its Survey can repair the
// log, and open it.
//
// Invariant: a read returns what was written, or a Damage. What was written without an error is on disk.
// So is what Open has read, unless Unsynced says otherwise.
package raftlog
