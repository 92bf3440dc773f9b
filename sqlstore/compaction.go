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
	// pruneChunkKeys is how many keys are pruned from the index each time mu is locked.
	pruneChunkKeys = 256
	// If more than minFreeBytes, and more than a quarter of the file, is free after
	// a compaction, half of the free pages are given back. New rows will use the others.
	minFreeBytes = 4 << 20
)

// compactSlice does the next step of a compaction: it deletes about sliceRows rows below the floor.
//
// A row is deleted only when the new floor, and the row that replaced it, are in the file. So a
// compaction uses the floor that was last flushed, not a newer one that has been published since.
// If a crash comes in between, the next start finds and deletes the remaining rows.
func (d *diskWriter) compactSlice() error {
	s := d.s
	began := time.Now()
	if d.compactionFloor == 0 && len(d.prunedRows) == 0 {
		if err := d.flush(); err != nil {
			return err
		}
		d.compactionFloor = min(d.at.floor, s.removableFloor())
		s.mu.Lock()
		d.compactionEntries, s.index.compactible = s.index.compactible, nil
		s.mu.Unlock()
		d.compactionStart, d.compactionRows = began, 0
	}
	for len(d.compactionEntries) > 0 && len(d.prunedRows) < sliceRows {
		d.pruneChunk()
	}
	if len(d.prunedRows) > 0 {
		slices.Sort(d.prunedRows)
		err := d.transaction(func() error {
			for _, id := range d.prunedRows {
				if err := d.removeRow(id); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		d.compactionRows += len(d.prunedRows)
		d.sinceCheckpoint.bytes += int64(len(d.prunedRows)) * 256
		d.prunedRows = d.prunedRows[:0]
		if s.cfg.Observe.Slice != nil {
			s.cfg.Observe.Slice(time.Since(began))
		}
	}
	if len(d.compactionEntries) > 0 {
		return nil
	}
	return d.finishCompaction()
}

// pruneChunk prunes the next entries of the current compaction, in memory, and adds the rows to
// delete to prunedRows.
func (d *diskWriter) pruneChunk() {
	s := d.s
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(pruneChunkKeys, len(d.compactionEntries))
	for _, e := range d.compactionEntries[:n] {
		var more bool
		d.prunedRows, more = s.index.prune(e, d.compactionFloor, d.prunedRows)
		if more {
			s.index.compactible = append(s.index.compactible, e)
		}
	}
	d.compactionEntries = d.compactionEntries[n:]
}

// finishCompaction records that all rows below the floor are deleted, and gives pages back if many
// are free.
func (d *diskWriter) finishCompaction() error {
	err := d.transaction(func() error {
		d.at.compacted = d.compactionFloor
		return nil
	})
	if err != nil {
		return err
	}
	if err := d.updateSizes(); err != nil { // before WaitCompacted returns, since its caller may read the sizes next
		return err
	}
	d.s.mu.Lock()
	d.s.index.times.dropBelow(d.compactionFloor)
	d.s.index.ids.dropBelow(MakeID(d.compactionFloor, 0))
	d.s.mu.Unlock()
	took := time.Since(d.compactionStart)
	d.s.log.Info("finished scheduled compaction", "compact-revision", d.compactionFloor, "rows", d.compactionRows, "took", took)
	d.compactedFloor.Store(d.compactionFloor)
	d.compactionFloor, d.compactionEntries, d.prunedRows = 0, nil, nil
	if d.s.cfg.Observe.Compaction != nil {
		d.s.cfg.Observe.Compaction(took, d.compactionRows)
	}
	d.signalProgress()
	if d.sinceCheckpoint.bytes >= checkpointBytes {
		if err := d.checkpoint("PASSIVE"); err != nil {
			return err
		}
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
