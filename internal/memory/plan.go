package memory

const (
	// fixedBytes is what a member needs without keys and clients: Go's runtime, SQLite, the pages of the program
	// that are in use, and what the kernel keeps for the process.
	fixedBytes = 16 << 20
	// outsideHeap is the part of fixedBytes that Go does not count.
	outsideHeap = 10 << 20
	// leastShared is what the parts share if the limit is too low for them.
	leastShared = 12 << 20
	// leastConnections is enough for one API server of Kubernetes, with 90 connections and 60 watches.
	// Under a low limit, it is taken from the keys.
	leastConnections = 6 << 20
)

// Plan divides the memory of a member, in bytes. The parts do not lend to each other, so that no load of clients
// takes what the keys need at the next start. What they leave is for garbage.
type Plan struct {
	Limit       int64 // all that the process may use
	Keys        int64 // the index of the keys, leases, users and v2 keys
	Requests    int64 // requests that are being read, or wait for the log
	Answers     int64 // answers and events that clients have not read yet
	Connections int64 // connections, streams and watchers
	Store       int64 // new and cached rows, and entries of the raft log
}

// PlanFor returns the plan of a process that may use limit bytes.
func PlanFor(limit int64) Plan {
	percent := max(limit-fixedBytes, leastShared) / 100
	connections := max(8*percent, min(leastConnections, 38*percent))
	return Plan{
		Limit:       limit,
		Keys:        53*percent - connections,
		Requests:    8 * percent,
		Answers:     16 * percent,
		Connections: connections,
		Store:       11 * percent,
	}
}

// heapLimit returns Go's memory limit under a limit of the kernel. The rest is for what Go does not count, which
// grows with the load: buffers of sockets, and pages of files that are not written yet.
func heapLimit(limit int64) int64 { return max(limit-outsideHeap-limit/16, limit/2) }
