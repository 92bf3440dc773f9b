package sqlstore

import "time"

// Heartbeats describes changes that only say that a client is still alive. They come every few seconds, and a flush
// costs about ten pages however little it has. So they alone cause no flush after Config.FlushAge. They stay in the
// tail and in the raft log until another reason for a flush takes them along. Raft entries that change nothing always
// count as heartbeats.
type Heartbeats struct {
	// IsRenewal reports whether a put only renews the previous version of its key; nil means that none does. Neither
	// row is a tombstone. The disk writer calls it, so it delays no write.
	IsRenewal func(previous, next *Row) bool
	// RecordKind is the kind of the records whose changes are heartbeats.
	RecordKind string
	// MaxAge is how old the oldest heartbeat may become before it is flushed; 10 minutes. Kubernetes compacts twice in
	// that time, and each compaction flushes.
	MaxAge time.Duration
}

// deferral is the newest state up to which all changes that are not in SQLite are known to be heartbeats. It is zero
// if there is none.
type deferral struct {
	rev    int64
	index  uint64
	oldest time.Time // when the oldest of these changes was published
}

// Deferred returns the raft index up to which all changes are in SQLite, or are heartbeats that the disk writer has
// left in the log. Unlike Durable, it follows Applied within Config.FlushAge while the disk works.
func (s *Store) Deferred() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return max(s.flushBuffer.deferred.index, s.durable.Load())
}

// deferHeartbeats examines the changes that are due by Config.FlushAge. If all are heartbeats, it defers them.
func (d *diskWriter) deferHeartbeats() {
	s, now := d.s, time.Now()
	s.mu.RLock()
	oldest, before := s.flushBuffer.oldestChange, s.flushBuffer.deferred
	next := deferral{rev: s.current.Load(), index: s.applied.Load(), oldest: before.oldest}
	isDue := !oldest.IsZero() && now.Sub(oldest) >= s.cfg.FlushAge
	mayDefer := isDue && s.floor.Load() == d.at.floor && s.hasOnlyHeartbeatRecordsLocked()
	from := max(before.rev, s.tail.flushed) + 1
	s.mu.RUnlock()
	if !mayDefer {
		return
	}
	for rev := from; rev <= next.rev; rev++ {
		if !s.hasOnlyRenewals(rev) {
			return
		}
	}
	if next.oldest.IsZero() {
		next.oldest = oldest
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushBuffer.deferred = next
	s.flushBuffer.oldestChange = time.Time{}
	if s.applied.Load() > next.index { // published meanwhile, and not examined
		s.flushBuffer.oldestChange = now
	}
}

// hasOnlyHeartbeatRecordsLocked reports whether all records that wait for a flush are of Heartbeats.RecordKind.
func (s *Store) hasOnlyHeartbeatRecordsLocked() bool {
	for key := range s.flushBuffer.records {
		if key.kind != s.cfg.Heartbeats.RecordKind {
			return false
		}
	}
	return true
}

// hasOnlyRenewals reports whether all rows of a revision that is not flushed are renewals. It does not read SQLite:
// a put whose previous version is not in memory does not count as a renewal.
func (s *Store) hasOnlyRenewals(rev int64) bool {
	isRenewal := s.cfg.Heartbeats.IsRenewal
	c := s.Recent([]int64{rev})[0]
	if isRenewal == nil || c == nil { // Bump skips revisions
		return false
	}
	for i := range c.Rows {
		previous, next := s.rowInMemory(c.Prev[i]), &c.Rows[i]
		if previous == nil || next.Tombstone() || !isRenewal(previous, next) {
			return false
		}
	}
	return true
}

// rowInMemory returns a row from the tail or the row cache, or nil if neither has it.
func (s *Store) rowInMemory(id ID) *Row {
	s.mu.RLock()
	row := s.tail.row(id)
	s.mu.RUnlock()
	if row != nil {
		return row
	}
	return s.cache.get(id)
}
