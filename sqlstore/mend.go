package sqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"limpet/internal/plural"
	"limpet/internal/wait"
)

const (
	// damagedSuffix is added to the name of the database from which Mend has last copied without some rows.
	damagedSuffix = ".damaged"
	// maxLostHeads is how many unreadable rows Mend gives up at most. If more are unreadable, an inner page is
	// damaged, and the rows themselves may still be good.
	maxLostHeads = 512
)

// Mend repairs the file of an open store. It copies all rows that the index knows into a new file, and takes those
// that are damaged from Config.Sources. The old file cannot be repaired in place: SQLite would follow its damaged
// pointers when it frees pages. Room and concurrency are as for SetChecksums.
//
// lost has the rows that no source has. They stay without a value, so only the reads that need one of them fail, and
// they end with their compaction. Observer.Damage is not called for them again until a read finds them in a source.
// After an error the file is unchanged.
func (s *Store) Mend(ctx context.Context) (lost []*Damage, err error) { return s.mend(ctx, false) }

// mend copies a file of which only values are damaged if it finds one of them, or if markLost is set and they are not
// yet marked as lost.
func (s *Store) mend(ctx context.Context, markLost bool) (lost []*Damage, err error) {
	defer func() { s.repairs.endMend(lost, err) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.repairs.stopping, cancel)()
	var missing []*storedRow
	err = s.diskWriter.inSnapshot(ctx, func(c *conn, at position) (err error) {
		missing, err = checkAllButValues(ctx, c, at)
		return err
	})
	needsCopy := errors.Is(err, ErrUnreadable) || errors.Is(s.Err(), ErrUnreadable)
	if err != nil && !needsCopy {
		return nil, err
	}
	if !needsCopy {
		_, err = findRows(ctx, s.repairs.sources(), missing, func(*storedRow) error { return errStop })
		isUnmarked := func(head *storedRow) bool { return !head.isMarkedLost }
		needsCopy = err != nil || markLost && slices.ContainsFunc(missing, isUnmarked)
	}
	if needsCopy {
		err = s.diskWriter.doSwap(ctx, func() (err error) {
			missing, err = s.diskWriter.mend(ctx)
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("repair %s: %w", s.cfg.Path, err)
	}
	for _, head := range missing {
		lost = append(lost, &Damage{Path: s.cfg.Path, ID: head.ID, Key: head.Key, Err: errValueChanged})
	}
	return lost, nil
}

// head returns a copy of r without the value.
func (r *storedRow) head() *storedRow {
	head := *r
	head.Value = nil
	return &head
}

// sources returns Config.Sources, and then the file that an earlier Mend has kept: a read error may pass.
func (r *repairs) sources() Sources {
	return func(ctx context.Context) iter.Seq[Source] {
		return func(yield func(Source) bool) {
			if r.cfg.Sources != nil {
				for source := range r.cfg.Sources(ctx) {
					if !yield(source) {
						return
					}
				}
			}
			yield(FileSource(r.cfg.Path + damagedSuffix))
		}
	}
}

// mend replaces the file by a repaired copy. It returns the heads of the rows that are lost.
func (d *diskWriter) mend(ctx context.Context) (lost []*storedRow, err error) {
	d.pruneIndex()
	damaged := d.conn
	_ = damaged.exec("PRAGMA " + readCutFile)
	defer func() {
		if d.conn == damaged {
			_ = damaged.exec("PRAGMA writable_schema = OFF")
		}
	}()
	at := d.at
	at.owner, at.hasOwner = d.s.cfg.Owner, true
	var wereLost map[ID]bool
	err = d.stageOwnCopy(d.conn.hasChecksums, func(b *Builder) error {
		err := b.copyRecords(ctx, d.conn, at, noSources)
		if errors.Is(err, ErrUnreadable) {
			err = d.copyRecordsFromMemory(ctx, b, &at)
		}
		if err != nil {
			return err
		}
		if lost, wereLost, err = d.copyGoodRows(ctx, b, at.rev); err != nil {
			return err
		}
		if lost, err = d.copyMissingRows(ctx, b, lost); err != nil {
			return err
		}
		return b.finishRepaired(ctx, at, lost)
	})
	if err == nil {
		err = keepDamaged(d.s.cfg.Path, lost, wereLost)
	}
	if err == nil {
		err = d.swapOpen(d.s.readers.pool.Swap)
	}
	if err != nil {
		return nil, err
	}
	d.s.mem.mu.Lock()
	d.s.mem.tail.markFlushed(at.rev)
	d.s.mem.mu.Unlock()
	d.err.Store(nil)
	d.observeRewrite()
	return lost, nil
}

func noSources(context.Context) iter.Seq[Source] { return func(func(Source) bool) {} }

// copyRecordsFromMemory replaces the records of b by those that the Writer offers. They are of the published state,
// so it moves at there. The next flush writes some of them again.
func (d *diskWriter) copyRecordsFromMemory(ctx context.Context, b *Builder, at *position) error {
	const pause, tries = 10 * time.Millisecond, 1000 // a batch that cannot be applied never ends
	s := d.s
	for try := 0; !s.writer.batchMu.TryLock(); try++ {
		if try == tries || !wait.Sleep(ctx.Done(), pause) {
			return damagef("records are damaged, and those in memory are being changed")
		}
	}
	defer s.writer.batchMu.Unlock()
	if s.writer.eachRecord == nil {
		return damagef("records are damaged, and no good copy of them was found")
	}
	if s.logged.Load() < s.mem.applied.Load() {
		return errUnlogged
	}
	s.mem.mu.RLock()
	at.rev, at.applied, at.floor = s.mem.current.Load(), s.mem.applied.Load(), s.mem.floor.Load()
	s.mem.mu.RUnlock()
	err := b.clearRecords()
	s.writer.eachRecord(func(kind, name string, data []byte) { err = cmp.Or(err, b.SetRecord(kind, name, data)) })
	return err
}

// keepDamaged gives the old file a second name if rows of it are given up. It removes such a file once none is lost.
func keepDamaged(path string, lost []*storedRow, wereLost map[ID]bool) error {
	switch {
	case slices.ContainsFunc(lost, func(head *storedRow) bool { return !wereLost[head.ID] }):
		return linkOld(path, damagedSuffix)
	case len(lost) > 0:
		return nil
	}
	return removeIfExists(path + damagedSuffix)
}

// storedRows returns the rows that a file at rev must have, in ascending order. Only the disk writer removes them from
// the index, so they do not change meanwhile. All of them with their keys would take several times the memory of the
// index. So it walks the index again for each piece, whose size is a tenth of the index, or a few megabytes.
func (d *diskWriter) storedRows(rev int64) iter.Seq[rowRequest] {
	return func(yield func(rowRequest) bool) {
		maxBytes := max(d.s.Stats().KeyBytes/10, 2*readAheadBytes)
		for from, end := ID(0), MakeID(rev+1, 0); from < end; {
			var rows []rowRequest
			rows, from = d.s.mem.lowestRows(from, end, maxBytes)
			for _, row := range rows {
				if !yield(row) {
					return
				}
			}
		}
	}
}

// lowestRows returns the rows of the index in [from, next), in ascending order. next is end if they fit into maxBytes.
func (m *memState) lowestRows(from, end ID, maxBytes int64) (rows []rowRequest, next ID) {
	const requestBytes = 32
	byID := func(a, b rowRequest) int { return cmp.Compare(a.id, b.id) }
	var bytes int64
	m.eachEntry("", func(key []byte, e *entry) bool {
		for id := range e.ids[len(e.ids.below(from)):].all() {
			if id.id() >= end {
				break
			}
			rows = append(rows, rowRequest{id: id.id(), key: string(key)})
			if bytes += requestBytes + int64(len(key)); bytes > maxBytes && len(rows) > 1 {
				slices.SortFunc(rows, byID)
				keep := len(rows) * 3 / 4
				end = rows[keep].id
				for _, row := range rows[keep:] {
					bytes -= requestBytes + int64(len(row.key))
				}
				rows = slices.Delete(rows, keep, len(rows))
			}
		}
		return true
	})
	slices.SortFunc(rows, byID)
	return rows, end
}

// copyGoodRows copies the rows that the tail or the file has, and returns the heads of the others. wereLost has those
// of them that the file has without a value.
func (d *diskWriter) copyGoodRows(
	ctx context.Context, b *Builder, rev int64,
) (missing []*storedRow, wereLost map[ID]bool, err error) {
	getRow, err := d.conn.prepare(d.conn.adapt(sqlGetRow))
	if err != nil {
		return nil, nil, err
	}
	wereLost = make(map[ID]bool)
	for want := range d.storedRows(rev) {
		row := new(storedRow)
		err := getRow.query(func(cols []column) error {
			err := d.conn.decodeRow(cols, row)
			if errors.Is(err, errValueLost) {
				wereLost[want.id] = true
			}
			return cmp.Or(err, errStop)
		}, int64(want.id))
		if err != nil && !errors.Is(err, ErrUnreadable) {
			return nil, nil, err
		}
		if err == nil && row.ID == want.id {
			err = b.insertOne(&row.Row, row.time)
		} else if c := d.s.mem.tailChange(want); c != nil {
			err = b.insertOne(&c.Row, c.Time)
		} else {
			missing, err = append(missing, d.s.mem.headOf(d.conn, want)), nil
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, nil, err
		}
	}
	return missing, wereLost, nil
}

// copyMissingRows copies rows from the sources, or else from memory. It returns the heads of the others.
func (d *diskWriter) copyMissingRows(ctx context.Context, b *Builder, missing []*storedRow) ([]*storedRow, error) {
	missing, err := findRows(ctx, d.s.repairs.sources(), missing, b.insertStored)
	var lost []*storedRow
	lostHeads := 0
	for _, head := range missing {
		switch cached := d.s.mem.cache.get(head.ID); {
		case cached != nil:
			err = cmp.Or(err, b.insertOne(cached, head.time))
		case head.Tombstone(): // only its time is lost
			err = cmp.Or(err, b.insertStored(head))
		default:
			lost = append(lost, head)
			if valueCRCOf(head.checksum) == unknownCRC {
				lostHeads++
			}
		}
	}
	if lostHeads > maxLostHeads || lostHeads > 0 && !d.conn.hasChecksums {
		err = cmp.Or(err, damagef("%s cannot be read, and no good copy was found", plural.Count(lostHeads, "row")))
	}
	return lost, cmp.Or(err, ctx.Err())
}
