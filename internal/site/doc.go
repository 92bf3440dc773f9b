// Package site answers: may a member serve its history, given the other clusters of its site?
//
// A site is all members with the same token and the same cluster name. It should have one cluster. Raft keeps that
// cluster whole, but a restore, a recovery or an empty data directory begins another one. So a member looks for the
// other clusters of its site before it serves, and while it runs. Package cluster does the looking. This package has
// what the members tell each other, and the rules.
//
// Invariants:
//
//  1. A member whose cluster has a leader never yields.
//  2. A member that has yielded remembers that. It does not serve because the other cluster is switched off.
//  3. No member yields to one that has not finished its own first look, that has yielded, or that is a rehearsal.
//  4. Of two clusters without a leader, at most one yields to the other.
package site
