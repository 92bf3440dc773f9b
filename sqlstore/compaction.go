package sqlstore

import (
	"context"
	"time"
)

const (
	// sliceRows is how many rows one step of a compaction deletes. They go in one SQLite
	// transaction of some ten milliseconds.
	sliceRows = 2000
	// minPlannedRows is how many rows one walk of a small index may collect.
	minPlannedRows = 16 << 10
	// compactionShare is the part of Config.SpareBytes that is set aside for these rows: one in compactionShare.
	compactionShare = 8
	// minFreeBytes is how much may always stay free in the file.
	minFreeBytes = 4 << 20
)

// compaction is the state of the one that is under way; zero if there is none. It deletes rows in the order of their
// IDs, which is that of the table, so that it changes each page once.
type compaction struct {
	floor   int64
	began   time.Time
	unused  int64 // bytes that were free at its beginning, so that no row since the last one has needed them
	deleted int   // number of rows
	planned []ID  // the next rows to delete, ascending
	end     ID    // all rows below it are planned or deleted
}

// compactSlice does the next step of a compaction: a flush that also deletes up to sliceRows rows below the floor.
//
// So a row is deleted only when the new floor, and the row that replaced it, are in the file. If a crash comes between
// two steps, the next start finds and deletes the remaining rows.
func (d *diskWriter) compactSlice() error {
	s, c := d.s, &d.compaction
	began := time.Now()
	if c.deleted == 0 { // also after a failure, since the floor may have risen
		*c = compaction{floor: s.mem.removableFloor(), began: began, unused: d.freeBytes()}
	}
	if len(c.planned) == 0 {
		room := s.cfg.SpareBytes / compactionShare / 2 // the slice grows by copying
		c.planned, c.end = s.mem.index.lowestCompacted(&s.mem.mu, c.floor, room)
	}
	rows := c.planned[:min(len(c.planned), sliceRows)]
	isLast := len(rows) == len(c.planned) && c.end == endOfIDs
	compacted := d.at.compacted
	if isLast {
		compacted = c.floor
	}
	if err := d.commit(rows, compacted); err != nil {
		return err
	}
	c.deleted += len(rows)
	if c.planned = c.planned[len(rows):]; len(c.planned) == 0 {
		d.pruneIndex()
	}
	if len(rows) > 0 && s.cfg.Observe.Slice != nil {
		s.cfg.Observe.Slice(time.Since(began))
	}
	if isLast {
		return d.finishCompaction()
	}
	return d.checkpointIfDue()
}

// pruneIndex removes the rows that the compaction has deleted so far from the index. Then that tells which rows the
// file must have.
func (d *diskWriter) pruneIndex() {
	end := d.compaction.end
	if planned := d.compaction.planned; len(planned) > 0 {
		end = planned[0]
	}
	if d.compaction.deleted > 0 {
		d.s.mem.index.prune(&d.s.mem.mu, d.compaction.floor, end)
	}
}

// finishCompaction announces that all rows below the floor are deleted, and gives half of the free pages back if they
// are many.
func (d *diskWriter) finishCompaction() error {
	if err := d.updateSizes(); err != nil { // before WaitCompacted returns, since its caller may read the sizes next
		return err
	}
	c := d.compaction
	d.compaction = compaction{}
	d.s.mem.mu.Lock()
	d.s.mem.index.dropBelow(c.floor)
	d.s.mem.mu.Unlock()
	took := time.Since(c.began)
	d.s.log.Info("finished scheduled compaction", "compact-revision", c.floor, "rows", c.deleted, "took", took)
	d.compactedFloor.Store(c.floor)
	if d.s.cfg.Observe.Compaction != nil {
		d.s.cfg.Observe.Compaction(took, c.deleted)
	}
	d.signalProgress()
	if err := d.checkpointIfDue(); err != nil {
		return err
	}
	if limit := d.s.cfg.ShrinkAbove; limit > 0 && d.fileBytes.Load() > limit {
		return d.vacuum(d.freeBytes())
	}
	// Shrinking moves pages in use, in vain if the file will grow again. But each snapshot copies free pages.
	isTooLarge := c.unused*4 > d.fileBytes.Load() || d.freeBytes() > 2*d.usedBytes.Load()
	if free := d.freeBytes(); free > minFreeBytes && isTooLarge {
		return d.vacuum(free / 2)
	}
	return nil
}

// WaitCompacted returns when the rows below rev are deleted from the file. The compaction floor
// must already be at rev or above.
func (s *Store) WaitCompacted(ctx context.Context, rev int64) error {
	return s.diskWriter.waitUntil(ctx, func() bool { return s.diskWriter.compactedFloor.Load() >= rev })
}
