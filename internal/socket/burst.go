package socket

// Small writes must not wait for a window. If another program fills the router's queue, the window shrinks and probes,
// and lets only a few packets pass in each long round trip. So a connection between members is paced only in a burst.
const (
	// freeBytes may be unacknowledged before a burst begins. They take 175 ms at 6 Mbit/s.
	freeBytes = 128 << 10

	// A single message is a burst after freeMessageBytes. A leader sends it to all followers at once, and at 2 Mbit/s
	// twice freeBytes would hold its heartbeats back for an election timeout.
	freeMessageBytes = 64 << 10
	// A write below fullRecordBytes counts as the end of a message, since TLS cuts messages into records of that size.
	fullRecordBytes = 16 << 10
)

// burst decides which writes need a window. Positions count the bytes of the connection.
type burst struct {
	acknowledged int64 // the position that the kernel has last reported
	messageStart int64
}

// includes reports whether a write that ends at a position is part of a burst.
func (b burst) includes(position int64) bool {
	return position-b.acknowledged > freeBytes || position-b.messageStart > freeMessageBytes
}
