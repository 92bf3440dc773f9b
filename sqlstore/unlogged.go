package sqlstore

import (
	"errors"
	"math"
)

// AllLogged is the argument of SetLogged if the raft log has each entry before it is published, as is usual.
const AllLogged = math.MaxUint64

// errUnlogged is the result of a flush that has stopped waiting for the raft log.
var errUnlogged = errors.New("sqlstore: the raft log of this member is behind its data")

// SetLogged tells the store up to which index the raft log of this member has the entries. Call it before an entry
// is published that the log lacks, and whenever the log has grown.
//
// A flush takes the published state, and then waits until the log has reached it: a database that is ahead of its log
// would count as proof that the log has lost entries. Interrupt and Close end that wait, and nothing is flushed.
// Publish does not wait for room while it is ahead of the log, so its caller must ask HasRoom.
func (s *Store) SetLogged(index uint64) {
	s.logged.Store(index)
	s.diskWriter.signalProgress()
}

// HasRoom reports whether less than Config.MaxPending bytes are not in SQLite.
func (s *Store) HasRoom() bool {
	s.mem.mu.RLock()
	defer s.mem.mu.RUnlock()
	return s.mem.pendingLocked() < s.cfg.MaxPending
}

// awaitLogged returns nil when the raft log has index. It gives up when the member is about to stop, or to adopt an
// image: the log gets no entries until that is done. A task also gives up with its caller, since a stop waits for that.
func (d *diskWriter) awaitLogged(index uint64) error {
	for {
		progress := d.nextProgress()
		if d.s.logged.Load() >= index {
			return nil
		}
		if d.s.adopting.Load() {
			return errUnlogged
		}

		select {
		case <-progress:
		case <-d.callerDone:
			return errUnlogged
		case <-d.interrupted:
			return errUnlogged
		case <-d.quit:
			return errUnlogged
		}
	}
}
