package sqlstore

import "errors"

// errUnlogged is the result of a flush while the published state is ahead of the raft log.
var errUnlogged = errors.New("sqlstore: the disk of this member is behind: try again, or use another member")

// SetUnlogged tells the store whether it may publish entries that the raft log of this member does not have. Call it
// with true before the first Begin of such an entry, and with false when the log has all published entries.
//
// Meanwhile nothing is flushed, also not by Close: a database that is ahead of its log would count as proof that the
// log has lost entries. Publish does not wait for room then, so the caller must ask HasRoom.
func (w *Writer) SetUnlogged(unlogged bool) {
	s := w.s
	if s.unlogged.Load() == unlogged {
		return
	}
	s.mu.Lock()
	s.unlogged.Store(unlogged)
	s.mu.Unlock()
	if !unlogged {
		s.diskWriter.wake(wakeAge)
	}
}

// HasRoom reports whether less than Config.MaxPending bytes are not in SQLite.
func (s *Store) HasRoom() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.pendingLocked() < s.cfg.MaxPending
}
