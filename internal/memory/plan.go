package memory

const (
	// fileBytes is left to the page cache: 12 MiB for the pages of the program that a busy member uses, and the rest
	// for its files. With less, the kernel kills nothing, but the member waits for the disk at every step.
	fileBytes = 18 << 20
	// usualOutside is the memory of SQLite, which Go does not count.
	usualOutside = 4 << 20
	// runtimeBytes is Go's memory in a member without keys and clients, with room for some garbage.
	runtimeBytes = 10 << 20
	// leastShared is divided among the parts if the limit is too low for them.
	leastShared = 12 << 20
	// leastConnections is enough for one API server of Kubernetes, with 90 connections and 60 watches.
	// Under a low limit, it is taken from the keys.
	leastConnections = 6 << 20
)

// Plan divides the memory of a member, in bytes. Clients may borrow what the keys do not use (Budget.Borrow), but
// the keys get it back. The parts are never all in use, and what they leave is for garbage.
type Plan struct {
	Keys        int64 // the index of the keys, leases, users and v2 keys
	Requests    int64 // requests that are being read, or wait for the log
	Answers     int64 // answers and events that clients have not read yet
	Connections int64 // connections, streams and watchers
	Store       int64 // new and cached rows, and entries of the raft log
}

// PlanFor returns the plan of a process that may use limit bytes.
func PlanFor(limit int64) Plan {
	percent := max(heapLimit(limit, usualOutside)-runtimeBytes, leastShared) / 100
	connections := max(14*percent, min(leastConnections, 40*percent))
	return Plan{
		Keys:        62*percent - connections,
		Requests:    8 * percent,
		Answers:     15 * percent,
		Connections: connections,
		Store:       10 * percent,
	}
}

// heapLimit returns Go's memory limit under a limit of the kernel, if the process has some bytes outside of Go's
// memory. What the kernel needs for sockets and unwritten pages grows with the load, and so with the limit.
func heapLimit(limit, outside int64) int64 { return max(limit-fileBytes-limit/32-outside, limit/16*9) }
