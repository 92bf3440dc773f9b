// Package stories answers: do whole members keep their promises while the network, the disks and the membership
// change? It has only tests.
//
// A story starts a cluster in simulated time (package sim): three members, five, or two with a witness. Clients
// write, read, watch and renew Kubernetes Leases on all members, while faults come and go. The seed chooses the cluster
// and the faults. Every third story begins with a disk that stalls, often with a power cut in the middle. Others
// begin with a cluster that grows while a member is off, or with a write that is given up without a leader. In every
// fourth story, the last fault damages a file. A story fails if
//
//   - the calls are not linearizable, or an acknowledged write is lost (history_test.go);
//   - a write is made although its member had no leader until its call ended;
//   - no write succeeds for half a minute, although a quorum can talk;
//   - a call fails at a member whose stalled disk is the only fault;
//   - a watcher misses a change, or two members have different histories;
//   - a member ends without a fault of its disk, or does not come back after all faults have ended.
//
// The scheduler and raft's timeouts are not seeded. So a seed that has failed may need many runs to fail again:
//
//	make sim SEEDS=5000       # more seeds
//	make sim SEED=17 RUNS=200 # one seed, again and again
//	make sim-broken           # each build that is broken on purpose must fail a story
package stories
