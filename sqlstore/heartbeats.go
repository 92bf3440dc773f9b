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
	s.mem.mu.RLock()
	defer s.mem.mu.RUnlock()
	return max(s.mem.flushBuffer.deferred.index, s.durable.Load())
}

// deferHeartbeats examines the changes that are due by Config.FlushAge. If all are heartbeats, it defers them.
func (d *diskWriter) deferHeartbeats() {
	s, beats, now := d.s, d.s.cfg.Heartbeats, time.Now()
	s.mem.mu.RLock()
	oldest, before := s.mem.flushBuffer.oldestChange, s.mem.flushBuffer.deferred
	next := deferral{rev: s.mem.current.Load(), index: s.mem.applied.Load(), oldest: before.oldest}
	isDue := !oldest.IsZero() && now.Sub(oldest) >= s.cfg.FlushAge
	mayDefer := isDue && s.mem.floor.Load() == d.at.floor && s.mem.hasOnlyRecordsOfLocked(beats.RecordKind)
	from := max(before.rev, s.mem.tail.flushed) + 1
	s.mem.mu.RUnlock()
	if !mayDefer {
		return
	}
	for rev := from; rev <= next.rev; rev++ {
		if !s.mem.hasOnlyRenewals(rev, beats.IsRenewal) {
			return
		}
	}
	if next.oldest.IsZero() {
		next.oldest = oldest
	}
	s.mem.mu.Lock()
	defer s.mem.mu.Unlock()
	s.mem.flushBuffer.deferred = next
	s.mem.flushBuffer.oldestChange = time.Time{}
	if s.mem.applied.Load() > next.index { // published meanwhile, and not examined
		s.mem.flushBuffer.oldestChange = now
	}
}

// hasOnlyRecordsOfLocked reports whether all records that wait for a flush are of one kind.
func (m *memState) hasOnlyRecordsOfLocked(kind string) bool {
	for key := range m.flushBuffer.records {
		if key.kind != kind {
			return false
		}
	}
	return true
}

// hasOnlyRenewals reports whether all rows of a revision that is not flushed are renewals. It does not read SQLite:
// a put whose previous version is not in memory does not count as a renewal.
func (m *memState) hasOnlyRenewals(rev int64, isRenewal func(previous, next *Row) bool) bool {
	m.mu.RLock()
	c := m.tail.commit(rev)
	m.mu.RUnlock()
	if isRenewal == nil || c == nil || c.IsLarge() { // Bump skips revisions
		return false
	}
	for i := range c.Rows {
		previous, next := m.rowInMemory(c.Prev[i]), &c.Rows[i]
		if previous == nil || next.Tombstone() || !isRenewal(previous, next) {
			return false
		}
	}
	return true
}
