package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"limpet/internal/invariants"
	"limpet/internal/point"
	"limpet/internal/wait"
)

const (
	// checkpointBytes bounds what depends on SQLite's WAL: its own pages, and those that have bypassed it.
	checkpointBytes = 4 << 20
	// checkpointFlushes bounds the WAL if flushes are small.
	checkpointFlushes = 64
	// largeFlushBytes is the size of a flush from which writing its pages only once is worth a checkpoint.
	largeFlushBytes = 512 << 10
	// vacuumBytes is how much one step gives back to the file system.
	vacuumBytes = 1 << 20
	retryAfter  = time.Second
	// checkpointWait is how long a checkpoint waits for readers that have begun before the last commit.
	checkpointWait = 3 * time.Millisecond
	// closeBusyTimeout is how long the last flush waits if another program has locked the file.
	closeBusyTimeout = 500 * time.Millisecond
	// pageSize is that of new files, and SQLite's default. A file from elsewhere may have any other (conn.pageSize).
	pageSize = 4096
)

// diskWriter is the only goroutine that writes SQLite (I2). It flushes, removes compacted rows,
// runs checkpoints and gives free pages back. Other goroutines use only its channels, its atomic
// fields and progress.
type diskWriter struct {
	s *Store
	writeConn

	wakeups       chan struct{} // of capacity 1; a value makes the goroutine call step
	flushNow      atomic.Bool   // the next step flushes, whatever the age of the changes
	tasks         chan func()   // functions to run between two steps
	quit          chan struct{} // closed by stop
	interrupted   chan struct{} // closed by Interrupt; ends all waits for the disk
	interruptOnce sync.Once
	done          chan struct{} // closed when the goroutine has ended
	stopOnce      sync.Once
	closeErr      error // result of stop; set before done is closed

	compactedFloor atomic.Int64 // floor up to which rows have been removed
	fileBytes      atomic.Int64 // bytes of all pages of the database
	usedBytes      atomic.Int64 // bytes of the pages that are not free
	rowsWritten    atomic.Int64
	hasChecksums   atomic.Bool
	err            atomic.Pointer[error] // of the last attempt to write; nil after a success
	backlog        backlog

	sinceCheckpoint struct {
		bytes   int64
		flushes int
		// lacksSpare is set if new rows would get pages that must go through the WAL: after a start or a compaction.
		lacksSpare bool
	}

	retryAt    time.Time // after a failure, nothing is written before this time
	compaction compaction
	// callerDone is closed when the caller of the running task gives up; nil between tasks.
	callerDone <-chan struct{}
	// reopenErr is set if an adoption has replaced the file while the state in memory is still
	// that of the old one.
	// Invariant: nothing is written then.
	reopenErr error
	// walUnsynced is set if SQLite's WAL, as found at the start, may be only in the page cache.
	// Invariant: until it is on disk, nothing is written, and nothing in the file counts as
	// durable.
	walUnsynced bool
	restAt      time.Time // see restIfDue; zero if none is planned
	turn        time.Time // of the next flush by age

	// mu guards progress. This channel is closed and replaced by signalProgress, to wake waitUntil.
	mu       sync.Mutex
	progress chan struct{}
}

// newDiskWriter loads the file of w into s. The caller must then run the result, or close w after an error.
func newDiskWriter(s *Store, w writeConn) (*diskWriter, error) {
	d := &diskWriter{
		s:           s,
		wakeups:     s.readers.wakeups,
		tasks:       make(chan func()),
		quit:        make(chan struct{}),
		interrupted: make(chan struct{}),
		done:        make(chan struct{}),
		progress:    make(chan struct{}),
		backlog:     backlog{stepped: make(chan struct{}, 1)},
	}
	d.useConn(w)
	rewriteErr := rewriteCachedWAL(s.cfg.Path) // Open has called distrustCaches
	if errors.Is(rewriteErr, ErrUnreadable) {  // SQLite may not need that block, but nothing could ever be written
		return nil, rewriteErr
	}
	if err := s.load(w.conn, d.at); err != nil {
		return nil, err
	}
	if rewriteErr != nil {
		s.log.Error("the database cannot be written; trying again", "error", rewriteErr)
		s.durable.Store(0)
		d.walUnsynced = true
		d.flushNow.Store(true)
	}
	if info, err := os.Stat(s.cfg.Path + "-wal"); err == nil {
		d.sinceCheckpoint.bytes = info.Size()
	}
	d.compactedFloor.Store(d.at.compacted)
	if err := d.updateSizes(); err != nil {
		s.readers.pool.Swap(nil).retire()
		return nil, err
	}
	return d, nil
}

// openForWriting opens a file, and prepares its schema, pragmas and statements.
func openForWriting(path string) (writeConn, error) {
	c, err := openConn(path, nil) // initSchema sets the pragmas once it knows the file
	if err != nil {
		return writeConn{}, fmt.Errorf("open %s: %w", path, err)
	}
	if err := initSchema(c, path); err != nil {
		return writeConn{}, errors.Join(err, c.close())
	}
	w, err := newWriteConn(c)
	if err != nil {
		return writeConn{}, errors.Join(fmt.Errorf("%s: %w", path, err), c.close())
	}
	c.db.Buffer()
	c.db.WriteGently(schemaTables)
	return w, nil
}

// useConn makes the disk writer write with w.
func (d *diskWriter) useConn(w writeConn) {
	d.writeConn = w
	w.conn.db.OnDiskWait = func(took time.Duration) { time.Sleep(d.pauseAfter(took)) }
	d.sinceCheckpoint.lacksSpare = true
	d.hasChecksums.Store(w.conn.hasChecksums)
}

// Interrupt ends all waits for the disk: those of Publish, WaitDurable and WaitCompacted, and that of a flush for the
// raft log. Call it when the member is about to stop: changes that are not in the file are in the raft log. The store
// still accepts changes until Close.
func (s *Store) Interrupt() {
	s.repairs.stop()
	s.diskWriter.interruptOnce.Do(func() { close(s.diskWriter.interrupted) })
}

// stop makes the goroutine flush, close all connections and end, and waits for that.
func (d *diskWriter) stop() error {
	d.stopOnce.Do(func() { close(d.quit) })
	<-d.done
	return d.closeErr
}

// wake makes the goroutine do its next step now.
func (d *diskWriter) wake() { wait.Signal(d.wakeups) }

// wakeToFlush also makes that step flush.
func (d *diskWriter) wakeToFlush() {
	d.flushNow.Store(true)
	d.wake()
}

// run does a step, and then waits for the next reason to do one, until quit is closed.
func (d *diskWriter) run() {
	defer close(d.done)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wait := d.step()
		timer.Reset(wait)
		select {
		case <-d.quit:
			d.closeErr = d.shutdown()
			return
		case task := <-d.tasks:
			task()
		case <-d.wakeups:
		case <-timer.C:
		}
	}
}

// step flushes and compacts if it is time to, and returns after how long it must be called again at
// the latest.
func (d *diskWriter) step() time.Duration {
	if d.reopenErr != nil {
		d.err.Store(&d.reopenErr)
		return time.Hour
	}
	if err := d.conn.writeErr; err != nil { // of a task
		d.handleFailure(fmt.Errorf("write to %s: %w", d.s.cfg.Path, err))
	}
	if wait := time.Until(d.retryAt); wait > 0 {
		return wait
	}
	d.deferChanges()
	if d.flushIfDue() != nil {
		return retryAfter
	}
	if d.compactedFloor.Load() < d.s.mem.removableFloor() && !d.s.cfg.RecordsOnly {
		if err := d.compactSlice(); err != nil {
			d.handleFailure(fmt.Errorf("compact %s: %w", d.s.cfg.Path, err))
			return retryAfter
		}
		return 0
	}
	d.err.Store(nil)
	return min(d.flushDueIn(), d.restIfDue())
}

// flushIfDue has handled the failure that it returns.
func (d *diskWriter) flushIfDue() error {
	if d.flushDueIn() > 0 && !d.flushNow.Swap(false) {
		return nil
	}
	err := d.flush()
	if err != nil {
		d.handleFailure(fmt.Errorf("write to %s: %w", d.s.cfg.Path, err))
	}
	return err
}

// handleFailure sets the error that Err returns, logs it if it is a new one, and schedules the next
// attempt. It also runs a checkpoint, which may make room on a full disk.
func (d *diskWriter) handleFailure(err error) {
	if errors.Is(err, errUnlogged) { // the disk has not failed
		d.flushNow.Store(true)
		return
	}
	err = d.s.repairs.noteDamage(err)
	if last := d.err.Swap(&err); last == nil || (*last).Error() != err.Error() {
		d.s.log.Error("the database cannot be written; trying again", "error", err)
	}
	d.flushNow.Store(true)
	d.retryAt = time.Now().Add(retryAfter)
	if d.s.cfg.Observe.Failed != nil {
		d.s.cfg.Observe.Failed()
	}
	// If the disk is full, the next attempt has more room once SQLite's WAL is copied into the
	// database. That must wait until the WAL is on disk, since it is needed if a power cut
	// interrupts the checkpoint.
	if !d.walUnsynced {
		_ = d.checkpoint()
	}
	d.conn.writeErr = nil
}

// flushDueIn returns after how long the oldest change must be flushed.
func (d *diskWriter) flushDueIn() time.Duration {
	d.s.mem.mu.RLock()
	defer d.s.mem.mu.RUnlock()
	due := time.Hour
	if oldest := d.s.mem.flushBuffer.oldestChange; !oldest.IsZero() {
		due = d.s.cfg.FlushAge - time.Since(oldest)
	}
	if until := d.s.mem.flushBuffer.deferred.until; !until.IsZero() {
		due = min(due, time.Until(until))
	}
	return due
}

// flush writes everything that is published to SQLite.
func (d *diskWriter) flush() error {
	if err := d.commit(nil, d.at.compacted); err != nil {
		return err
	}
	return d.checkpointIfDue()
}

// commit writes everything that is published to SQLite, in one transaction (I1). This also deletes the rows of a step
// of a compaction, given in ascending order, and stores the floor up to which all rows are deleted then. After an
// error, the transaction is not committed.
func (d *diskWriter) commit(deleted []ID, compacted int64) error {
	if d.reopenErr != nil {
		return d.reopenErr
	}
	if d.walUnsynced {
		if err := rewriteWAL(d.s.cfg.Path); err != nil {
			return err
		}
		d.walUnsynced = false
	}
	// After a checkpoint SQLite begins the WAL anew. An earlier process may have left a large one.
	savesWrites := d.sinceCheckpoint.lacksSpare && d.s.Stats().Pending >= largeFlushBytes && d.err.Load() == nil
	if savesWrites || d.sinceCheckpoint.bytes >= checkpointBytes {
		if err := d.checkpoint(); err != nil {
			return err
		}
	}
	s := d.s
	began := time.Now()
	s.mem.mu.Lock()
	rev, applied, floor := s.mem.current.Load(), s.mem.applied.Load(), s.mem.floor.Load()
	commits := s.mem.tail.unflushed(rev)
	records, recordBytes := s.mem.flushBuffer.records, s.mem.flushBuffer.recordBytes
	s.mem.flushBuffer.records = make(map[recordKey][]byte)
	s.mem.flushBuffer.oldestChange = time.Time{}
	s.mem.mu.Unlock()

	var rows int
	err := d.awaitLogged(applied)
	if err == nil {
		err = d.transaction(func() (err error) {
			rows, err = d.write(commits, records, deleted)
			d.at.owner, d.at.hasOwner, d.at.compacted = s.cfg.Owner, true, compacted
			d.at.rev, d.at.applied, d.at.floor = rev, applied, floor
			return err
		})
	}
	d.backlog.written.Store(0)
	if err != nil {
		s.mem.mu.Lock()
		maps.Copy(records, s.mem.flushBuffer.records) // these are newer
		s.mem.flushBuffer.records = records
		s.mem.flushBuffer.oldestChange = began
		s.mem.mu.Unlock()
		return err
	}
	d.restAt = time.Now().Add(s.cfg.FlushAge)
	s.mem.mu.Lock()
	s.mem.tail.markFlushed(rev)
	s.mem.flushBuffer.recordBytes -= recordBytes
	s.mem.flushBuffer.deferred = deferral{}
	s.mem.mu.Unlock()
	invariants.AtMost("I3: durable index <= applied index", applied, s.mem.applied.Load())
	s.durable.Store(applied)
	d.rowsWritten.Add(int64(rows))
	d.backlog.step()
	d.signalProgress()
	if s.cfg.Observe.Flush != nil {
		s.cfg.Observe.Flush(time.Since(began), rows)
	}
	d.sinceCheckpoint.flushes++
	d.sinceCheckpoint.lacksSpare = d.sinceCheckpoint.lacksSpare || len(deleted) > 0
	return nil
}

// checkpointIfDue follows each commit. It runs a checkpoint if SQLite's WAL has grown enough, and reads the sizes.
func (d *diskWriter) checkpointIfDue() error {
	if d.sinceCheckpoint.bytes >= checkpointBytes || d.sinceCheckpoint.flushes >= checkpointFlushes {
		if err := d.checkpoint(); err != nil {
			return err
		}
	}
	return d.updateSizes()
}

// write deletes rows, and then writes commits and records, within a transaction. In this order the new rows get the
// pages of the deleted ones, also on a full disk. A deleted row that is still among the commits is never
// written. write returns how many rows it has written.
func (d *diskWriter) write(commits []*Commit, records map[recordKey][]byte, deleted []ID) (rows int, err error) {
	stored, _ := slices.BinarySearch(deleted, MakeID(d.at.rev+1, 0))
	for _, id := range deleted[:stored] {
		if err := d.removeRow(id); err != nil {
			return 0, err
		}
	}
	omitted := deleted[stored:]
	for _, c := range commits {
		rows += c.Len()
	}
	if err := d.insert(commits, omitted, d.backlog.add); err != nil {
		return 0, err
	}
	for key, data := range records {
		if err := d.setRecord(key.kind, key.name, data); err != nil {
			return 0, err
		}
	}
	return rows - len(omitted), nil
}

// transaction calls fn within a transaction, which it commits if fn returns nil.
func (d *diskWriter) transaction(fn func() error) error {
	if hook := d.s.cfg.BeforeWrite; hook != nil {
		if err := hook(); err != nil {
			return err
		}
	}
	if err := point.At(d.s.cfg.Path, "commit"); err != nil {
		return err
	}
	err := d.writeConn.transaction(fn)
	d.observeCommit()
	return err
}

// freeBytes returns the size of the free pages.
func (d *diskWriter) freeBytes() int64 { return d.fileBytes.Load() - d.usedBytes.Load() }

// vacuum gives up to so many bytes of free pages back to the file system. It empties the WAL before each step,
// since there may be no space for the WAL to grow.
func (d *diskWriter) vacuum(bytes int64) error {
	vacuumPages := vacuumBytes / d.conn.pageSize
	mayFlush := true
	for n := bytes / d.conn.pageSize; n > 0; n -= vacuumPages {
		if err := d.checkpoint(); err != nil {
			return err
		}
		// The pragma returns a row for each page, and frees the page when
		// the row is read.
		sql := fmt.Sprintf("PRAGMA incremental_vacuum(%d)", min(n, vacuumPages))
		if err := d.conn.transaction(func() error { return d.conn.exec(sql) }); err != nil {
			return err
		}
		d.observeCommit()
		if err := d.updateSizes(); err != nil { // limpet compact shows them
			return err
		}
		// A large file takes minutes, for which writes must not wait. On a full disk, the vacuum has to end first.
		// Once the caller has given up, a flush does not wait for the raft log: it is left out if that is behind.
		if mayFlush {
			err := d.flushIfDue()
			mayFlush = err == nil || errors.Is(err, errUnlogged)
		}
	}
	if err := d.checkpoint(); err != nil {
		return err
	}
	return d.updateSizes()
}

// checkpoint copies SQLite's WAL into the database file, unless a reader needs the older pages.
func (d *diskWriter) checkpoint() error { return d.checkpointInMode("FULL", checkpointWait) }

// checkpointInMode runs a checkpoint in one of SQLite's modes. It gives up on readers after wait.
func (d *diskWriter) checkpointInMode(mode string, wait time.Duration) error {
	if err := point.At(d.s.cfg.Path, "checkpoint"); err != nil {
		return err
	}
	d.sinceCheckpoint.bytes, d.sinceCheckpoint.flushes, d.sinceCheckpoint.lacksSpare = 0, 0, false
	_ = d.conn.exec(fmt.Sprintf("PRAGMA busy_timeout = %d", wait.Milliseconds()))
	err := d.conn.exec("PRAGMA wal_checkpoint(" + mode + ")")
	_ = d.conn.exec("PRAGMA busy_timeout = 1000")
	d.observeDatabase(3) // SQLite syncs the WAL, the database file, and then the new header of the WAL
	return err
}

// shrinkWAL empties SQLite's WAL. It gives up after a short time if a reader still needs the WAL.
func (d *diskWriter) shrinkWAL() {
	_ = d.checkpointInMode("TRUNCATE", 100*time.Millisecond) // the next step handles a failed write
}

// updateSizes reads the sizes that Stats returns.
func (d *diskWriter) updateSizes() error {
	pages, err := d.conn.int64("PRAGMA page_count")
	if err != nil {
		return err
	}
	free, err := d.conn.int64("PRAGMA freelist_count")
	if err != nil {
		return err
	}
	d.fileBytes.Store(pages * d.conn.pageSize)
	d.usedBytes.Store((pages - free) * d.conn.pageSize)
	return nil
}

// shutdown flushes and closes all connections. Rows that still have to be compacted stay in the
// file; the next start finds them.
func (d *diskWriter) shutdown() error {
	// Another program may have locked the file. The member must not wait long for it.
	flushErr := d.conn.exec(fmt.Sprintf("PRAGMA busy_timeout = %d", closeBusyTimeout.Milliseconds()))
	if err := d.flush(); !errors.Is(err, errUnlogged) {
		flushErr = errors.Join(flushErr, err)
	}
	d.signalProgress()
	if d.walUnsynced {
		// The last connection that closes copies the WAL into the file, which must not
		// happen yet. So close this one first: readers cannot do that.
		flushErr = errors.Join(flushErr, d.conn.close())
	}
	d.s.readers.pool.Swap(nil).retire()
	d.s.readers.open.Wait()
	if d.walUnsynced {
		return flushErr
	}
	// Closing the last connection copies the WAL into the file and removes the WAL.
	return errors.Join(flushErr, d.conn.close())
}

// signalProgress makes waitUntil check its condition again.
func (d *diskWriter) signalProgress() {
	d.mu.Lock()
	close(d.progress)
	d.progress = make(chan struct{})
	d.mu.Unlock()
}

// nextProgress returns a channel that the next signalProgress closes.
func (d *diskWriter) nextProgress() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.progress
}

// waitUntil returns nil when ok returns true, which it checks after each signalProgress. It returns
// ctx.Err() when ctx ends, and ErrClosed after Interrupt or when the store is closed.
func (d *diskWriter) waitUntil(ctx context.Context, ok func() bool) error {
	for {
		progress := d.nextProgress()
		if ok() {
			return nil
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return ctx.Err()
		case <-d.interrupted:
			return ErrClosed
		case <-d.done:
			if ok() {
				return nil
			}
			return ErrClosed
		}
	}
}

// waitForRoom blocks until less than MaxPending bytes are not in SQLite, or until Interrupt is
// called or the store closes.
func (d *diskWriter) waitForRoom() {
	d.wakeToFlush()
	_ = d.waitUntil(context.Background(), d.s.HasRoom)
}

// WaitDurable starts a flush and returns when the effects of raft entries up to index are synced in
// SQLite.
func (s *Store) WaitDurable(ctx context.Context, index uint64) error {
	return s.diskWriter.waitUntil(ctx, func() bool {
		if s.durable.Load() >= index {
			return true
		}
		s.diskWriter.wakeToFlush()
		return false
	})
}

// do runs fn on the disk writer's goroutine, between two steps, and returns its error.
func (d *diskWriter) do(ctx context.Context, fn func() error) error {
	result := make(chan error, 1)
	task := func() {
		d.callerDone = ctx.Done()
		result <- fn()
		d.callerDone = nil
	}

	select {
	case d.tasks <- task:
		return <-result
	case <-ctx.Done():
		return ctx.Err()
	case <-d.quit:
		return ErrClosed
	}
}

// Defragment flushes, gives all free pages back to the file system and empties SQLite's WAL. Reads
// and writes continue meanwhile.
func (s *Store) Defragment(ctx context.Context) error {
	return s.diskWriter.do(ctx, func() error {
		began := time.Now()
		if err := s.diskWriter.flush(); err != nil {
			return err
		}
		if err := s.diskWriter.compactHeldRows(); err != nil {
			return err
		}
		if err := s.diskWriter.vacuum(s.diskWriter.freeBytes()); err != nil {
			return err
		}
		s.diskWriter.shrinkWAL()
		if s.cfg.Observe.Defragment != nil {
			s.cfg.Observe.Defragment(time.Since(began))
		}
		return s.diskWriter.updateSizes()
	})
}
