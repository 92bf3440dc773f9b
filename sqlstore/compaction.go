package sqlstore

import (
	"context"
	"slices"
	"time"
)

const (
	// sliceRows is about how many rows one step of a compaction deletes. They go in one SQLite
	// transaction of some ten milliseconds.
	sliceRows = 2000
	// deletedRowBytes is about how much the deletion of a row adds to SQLite's WAL.
	deletedRowBytes = 256
	// pruneChunkKeys is how many keys are visited in the index each time mu is locked.
	pruneChunkKeys = 256
	// If more than minFreeBytes, and more than a quarter of the file, is free after
	// a compaction, half of the free pages are given back. New rows will use the others.
	minFreeBytes = 4 << 20
)

// compactSlice does the next step of a compaction: a flush that also deletes about sliceRows rows below the floor.
//
// So a row is deleted only when the new floor, and the row that replaced it, are in the file. If a crash comes between
// two steps, the next start finds and deletes the remaining rows. The index changes only after the commit, since Mend
// relies on it to know which rows the file must have.
func (d *diskWriter) compactSlice() error {
	s := d.s
	began := time.Now()
	if d.compactionNext == "" {
		d.compactionFloor = s.mem.removableFloor()
		d.compactionStart, d.compactionRows = began, 0
	}
	step := compactionStep{next: d.compactionNext}
	for !step.isComplete() {
		s.mem.mu.RLock()
		s.mem.index.findCompacted(&step, d.compactionFloor)
		s.mem.mu.RUnlock()
	}
	rows, isLast := step.rows, step.isLast
	slices.Sort(rows)
	compacted := d.at.compacted
	if isLast {
		compacted = d.compactionFloor
	}
	if err := d.commit(rows, compacted); err != nil {
		return err
	}
	for chunk := range slices.Chunk(step.cuts, pruneChunkKeys) {
		s.mem.mu.Lock()
		s.mem.index.prune(chunk)
		s.mem.mu.Unlock()
	}
	d.compactionNext = step.next
	d.compactionRows += len(rows)
	if len(rows) > 0 && s.cfg.Observe.Slice != nil {
		s.cfg.Observe.Slice(time.Since(began))
	}
	if isLast {
		return d.finishCompaction()
	}
	return d.checkpointIfDue()
}

// finishCompaction announces that all rows below the floor are deleted, and gives pages back if many
// are free.
func (d *diskWriter) finishCompaction() error {
	if err := d.updateSizes(); err != nil { // before WaitCompacted returns, since its caller may read the sizes next
		return err
	}
	d.s.mem.mu.Lock()
	d.s.mem.index.dropBelow(d.compactionFloor)
	d.s.mem.mu.Unlock()
	took := time.Since(d.compactionStart)
	d.s.log.Info("finished scheduled compaction", "compact-revision", d.compactionFloor, "rows", d.compactionRows, "took", took)
	d.compactedFloor.Store(d.compactionFloor)
	d.compactionNext = ""
	if d.s.cfg.Observe.Compaction != nil {
		d.s.cfg.Observe.Compaction(took, d.compactionRows)
	}
	d.signalProgress()
	if err := d.checkpointIfDue(); err != nil {
		return err
	}
	if limit := d.s.cfg.ShrinkAbove; limit > 0 && d.fileBytes.Load() > limit {
		return d.vacuum(d.freeBytes())
	}
	if free := d.freeBytes(); free > minFreeBytes && free*4 > d.fileBytes.Load() {
		return d.vacuum(free / 2)
	}
	return nil
}

// WaitCompacted returns when the rows below rev are deleted from the file. The compaction floor
// must already be at rev or above.
func (s *Store) WaitCompacted(ctx context.Context, rev int64) error {
	return s.diskWriter.waitUntil(ctx, func() bool { return s.diskWriter.compactedFloor.Load() >= rev })
}
