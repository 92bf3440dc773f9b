package sqlstore

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"limpet/internal/invariants"
)

// Writer makes commits. Only one goroutine uses it: the one that applies raft entries. For each
// batch of entries it calls:
//
//	for each command: Begin, any changes of keys, of records or of the floor, End
//	then Publish(raft index)
//
// Until Publish, other goroutines do not see the changes in a View; the Writer's own View shows
// each change at once. Changes cannot fail and cannot be undone, so the caller must have checked
// them before (txn does).
type Writer struct {
	s          *Store
	rev        int64   // revision after the last End; Invariant: >= memState.current
	floor      int64   // compaction floor, maybe not published yet; Invariant: >= memState.floor
	proposedAt int64   // of the current command, Unix ms
	openCommit *Commit // of the current command; nil until it changes a key

	unpublished []*Commit // commits since the last Publish
	records     []recordChange
	// deletionBytes is the size of the rows that deleteInOrder has kept since the last Publish.
	deletionBytes int64
	batchBytes    int64 // size of unpublished and records

	index   uint64          // of the current command's raft entry
	entries []*journalEntry // for the journal, since the last Publish
	ended   int             // number of entries whose commands have ended
	// entries has only what the journal could keep. lostIndex is the raft index of the newest one that was dropped.
	entryBytes, maxEntryBytes int64
	lostIndex                 uint64

	// batchMu is held from the first Begin of a batch until Publish. It guards eachRecord, and what that reads.
	batchMu    sync.Mutex
	inBatch    bool
	eachRecord func(set func(kind, name string, data []byte)) // may be nil
}

// OfferRecords tells the store where it finds all records in memory, in case those of the file are damaged. Mend calls
// each on another goroutine, between a Publish and the next Begin. The offer ends when an image is adopted.
func (w *Writer) OfferRecords(each func(set func(kind, name string, data []byte))) {
	if !w.inBatch {
		w.batchMu.Lock()
		defer w.batchMu.Unlock()
	}
	w.eachRecord = each
}

type recordChange struct {
	key  recordKey
	data []byte // nil: the record is deleted
}

// Begin starts a command. unixMilli is the clock of the member that proposed it, at that time.
func (w *Writer) Begin(unixMilli int64) {
	if !w.inBatch {
		w.batchMu.Lock()
		w.inBatch = true
	}
	w.proposedAt = unixMilli
}

// SetIndex sets the raft index of the next commands. Only the Journal needs it.
func (w *Writer) SetIndex(index uint64) { w.index = index }

// note adds an update of the current command for the journal.
func (w *Writer) note(u Update) {
	if w.s.journal == nil {
		return
	}
	if w.entryBytes == 0 {
		w.s.mem.mu.RLock()
		w.maxEntryBytes = w.s.journal.maxBytes
		w.s.mem.mu.RUnlock()
	}
	u.Time = w.proposedAt
	e := &journalEntry{u, w.index}
	w.entries = append(w.entries, e)
	w.entryBytes += e.size()
	for w.entryBytes > w.maxEntryBytes && len(w.entries) > 1 {
		w.entryBytes -= w.entries[0].size()
		w.lostIndex, w.entries[0] = w.entries[0].index, nil
		w.entries, w.ended = w.entries[1:], max(w.ended-1, 0)
	}
}

// View returns the state with all changes made so far. Its revision is the one that End will
// return.
func (w *Writer) View() View {
	if w.openCommit != nil {
		return View{s: w.s, rev: w.rev + 1}
	}
	return View{s: w.s, rev: w.rev}
}

// Floor returns the compaction floor, also if it is not published yet.
func (w *Writer) Floor() int64 { return w.floor }

// Base returns the revision before the current command.
func (w *Writer) Base() int64 { return w.rev }

// Put stores a new version of key. It does not copy value, which must not change afterwards.
func (w *Writer) Put(key string, value []byte, lease int64) {
	w.s.mem.mu.Lock()
	defer w.s.mem.mu.Unlock()
	v := version{create: w.rev + 1, version: 1, lease: lease}
	e := w.s.mem.index.get(key)
	if e.head.version != 0 {
		v.create, v.version = e.head.create, e.head.version+1
	}
	if value == nil {
		value = []byte{} // SQLite would store nil as NULL, which means a tombstone
	}
	w.addLocked(e, key, v, value)
}

// Delete deletes key. It returns false if the key does not exist.
func (w *Writer) Delete(key string) bool {
	w.s.mem.mu.Lock()
	defer w.s.mem.mu.Unlock()
	return w.deleteLocked(key)
}

func (w *Writer) deleteLocked(key string) bool {
	e := w.s.mem.index.get(key)
	if e.head.version == 0 {
		return false
	}
	w.addLocked(e, key, version{}, nil)
	return true
}

// DeleteRange deletes the keys in [key, end), or all from key on if end is empty. It returns their number. Its memory
// does not depend on that number.
func (w *Writer) DeleteRange(key, end string) int {
	isNext := false
	// This cannot fail: the index has all that it reads, and the view is not below the floor.
	n, _ := w.View().Each(key, end, RangeOptions{KeysOnly: true}, func(row *Row) error {
		isNext = w.deleteInOrder(row.Key, isNext, false)
		return nil
	})
	return n
}

// DeleteLeaseKeys is like DeleteRange for the keys of a lease, which it deletes in their order.
func (w *Writer) DeleteLeaseKeys(lease int64) (n int) {
	isNext := false
	for keys := range w.s.LeaseKeyPieces(lease) {
		for _, key := range keys {
			isNext = w.deleteInOrder(key, isNext, true)
		}
		n += len(keys)
	}
	return n
}

// deleteInOrder deletes one of many keys, which must exist. It reports whether the tombstone is in a run. isNext is
// that result for the key before, which must be lower.
func (w *Writer) deleteInOrder(key string, isNext, ofLease bool) (inRun bool) {
	w.s.mem.mu.Lock()
	defer w.s.mem.mu.Unlock()
	if w.deletionBytes < keptDeletionBytes {
		w.deletionBytes += RowOverhead + int64(len(key))
		w.deleteLocked(key)
		return false
	}
	id := w.nextIDLocked()
	w.s.mem.index.add(w.s.mem.index.get(key), key, version{id: id})
	if !w.openCommit.IsLarge() {
		w.openCommit.deleted = &deletionRuns{mem: &w.s.mem}
	}
	w.openCommit.deleted.add(id, key, isNext, ofLease)
	return true
}

// nextIDLocked returns the ID of the next change, and begins the commit if that is its first one.
func (w *Writer) nextIDLocked() ID {
	if w.openCommit == nil {
		w.openCommit = newCommit(w.rev+1, w.proposedAt)
		w.s.mem.tail.append(w.openCommit)
		w.s.mem.index.times.add(w.openCommit.Rev, w.proposedAt)
	}
	return MakeID(w.openCommit.Rev, w.openCommit.Len())
}

// addLocked adds a version of key. e is its entry.
func (w *Writer) addLocked(e entry, key string, v version, value []byte) {
	v.id = w.nextIDLocked()
	prev := w.s.mem.index.add(e, key, v)
	var prevID ID
	if prev.version != 0 {
		prevID = prev.id
	}
	w.openCommit.Prev = append(w.openCommit.Prev, prevID)
	w.openCommit.Rows = append(w.openCommit.Rows, Row{ID: v.id, Create: v.create, Version: v.version, Lease: v.lease, Key: key, Value: value})
}

// Changes returns how many changes of keys the current command has made.
func (w *Writer) Changes() int {
	if w.openCommit == nil {
		return 0
	}
	return w.openCommit.Len()
}

// End completes a command and returns the revision after it. The revision stays the same if no key
// was changed.
func (w *Writer) End() int64 {
	for ; w.ended < len(w.entries); w.ended++ {
		w.entries[w.ended].Rev = w.View().Rev()
	}
	if w.openCommit == nil {
		return w.rev
	}
	w.s.mem.mu.Lock()
	w.batchBytes += w.s.mem.tail.addSize(w.openCommit)
	w.s.mem.mu.Unlock()
	w.rev = w.openCommit.Rev
	w.unpublished = append(w.unpublished, w.openCommit)
	w.openCommit = nil
	return w.rev
}

// IsFull reports whether Publish should come before the next raft entry. Small entries can make large commits, and
// only published ones are flushed.
func (w *Writer) IsFull() bool {
	return w.batchBytes >= w.s.cfg.FlushBytes || w.deletionBytes >= keptDeletionBytes
}

// largeRecordBytes is the size from which a record replaces its older versions before Publish.
const largeRecordBytes = 2 << 10

// SetRecord stores a record. It reaches the disk in the same flush as the keys.
func (w *Writer) SetRecord(kind, name string, data []byte) {
	key := recordKey{kind, name}
	if len(data) >= largeRecordBytes { // each small command of an entry may write it again
		w.records = slices.DeleteFunc(w.records, func(older recordChange) bool { return older.key == key })
	}
	w.records = append(w.records, recordChange{key, data})
	w.batchBytes += int64(len(name) + len(data))
	w.note(Update{Kind: UpdateRecord, Record: Record{kind, name, data}})
}

// DeleteRecord deletes a record.
func (w *Writer) DeleteRecord(kind, name string) {
	w.records = append(w.records, recordChange{key: recordKey{kind, name}})
	w.note(Update{Kind: UpdateDeleteRecord, Record: Record{Kind: kind, Name: name}})
}

// Compact raises the compaction floor to rev. It returns ErrCompacted if the floor is already at
// rev or above, and ErrFuture if there is no revision rev yet. The rows are removed later;
// WaitCompacted waits for that.
func (w *Writer) Compact(rev int64) error {
	if rev <= w.floor {
		return ErrCompacted
	}
	if rev > w.rev {
		return ErrFuture
	}
	w.floor = rev
	w.note(Update{Kind: UpdateFloor, Floor: rev})
	return nil
}

// Publish makes all changes visible, as the state at a raft index, and returns their commits in
// ascending order. It blocks while Config.MaxPending bytes or more are not in SQLite.
func (w *Writer) Publish(index uint64) []*Commit {
	s := w.s
	commits := w.unpublished
	s.mem.mu.Lock()
	for _, r := range w.records {
		s.mem.flushBuffer.records[r.key] = r.data
		s.mem.flushBuffer.recordBytes += r.key.size() + int64(len(r.data))
	}
	if s.journal != nil {
		s.journal.addLocked(w.entries, commits, w.lostIndex)
		w.entries, w.ended, w.entryBytes, w.lostIndex = nil, 0, 0, 0
	}
	first := s.mem.flushBuffer.oldestChange.IsZero() && index > s.mem.applied.Load()
	if first {
		s.mem.flushBuffer.oldestChange = time.Now()
	}
	invariants.AtMost("published revision <= the writer's", s.mem.current.Load(), w.rev)
	invariants.AtMost("published floor <= the writer's", s.mem.floor.Load(), w.floor)
	s.mem.current.Store(w.rev)
	s.mem.applied.Store(index)
	compact := w.floor > s.mem.floor.Load()
	if compact {
		s.mem.floor.Store(w.floor)
	}
	pending := s.mem.pendingLocked()
	s.mem.mu.Unlock()
	w.unpublished, w.records = nil, nil
	w.deletionBytes, w.batchBytes = 0, 0
	if w.inBatch {
		w.inBatch = false
		w.batchMu.Unlock()
	}
	s.appliedWaits.wake(index)

	if compact {
		s.diskWriter.wake()
	}
	switch {
	case pending >= s.cfg.MaxPending && s.logged.Load() >= index:
		s.diskWriter.waitForRoom()
	case pending >= s.cfg.FlushBytes:
		s.diskWriter.wakeToFlush()
		if s.logged.Load() >= index {
			s.diskWriter.followFlush()
		}
	case first: // for later changes, its timer is set already
		s.diskWriter.wake()
	}
	return commits
}

// Bump raises the revision by a number. Everything published must be in SQLite and no longer in the
// tail: open the store with TailBytes -1 and call WaitDurable before. Bump returns an error if the
// revision would exceed MaxRevision.
//
// Clients may have seen revisions that this store never had, for example after a restore. They
// would take new revisions for those. MarkCompacted after Bump prevents that.
func (w *Writer) Bump(by int64) error {
	w.s.mem.mu.Lock()
	defer w.s.mem.mu.Unlock()
	if n := len(w.s.mem.tail.commits) + len(w.unpublished); n > 0 {
		return fmt.Errorf("sqlstore: bump revision %d: %d commits are still in memory", w.rev, n)
	}
	if by < 0 || by > MaxRevision-w.rev {
		return fmt.Errorf("sqlstore: revision %d cannot be raised by %d: the highest allowed start revision is %d",
			w.rev, by, int64(MaxRevision))
	}
	w.rev += by
	w.s.mem.tail.flushed = w.rev
	return nil
}

// MarkCompacted raises the compaction floor to the newest revision. A client that asks for an
// earlier one gets ErrCompacted.
func (w *Writer) MarkCompacted() { w.floor = w.rev }
