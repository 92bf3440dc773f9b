// Package wear answers: what does this member write to its disk, and which keys cause it?
//
// The layers that write report their bytes and syncs to a Meter. One block can hold many keys, so the figures of a
// prefix are shares of these sums. Each sync of the raft log costs about one block more than its entries; this
// block and the sync are divided equally among the changes of the batch. All other bytes are divided by size.
//
// A write is counted under the longest prefix of its key, and small prefixes are folded into their parents
// (prefixTable). Only a report builds a tree of them, and chooses its rows (rowChooser).
//
// Invariants:
//
//  1. The layers of a Report add up to its total, and so do its prefixes.
//  2. The memory is bounded, whatever the keys are: below a megabyte. Nothing is stored on disk.
//  3. Totals has no part of a key, except the prefixes of a fixed list.
package wear
