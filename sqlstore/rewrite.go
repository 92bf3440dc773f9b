package sqlstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"limpet/internal/wait"
)

// HasChecksums reports whether the file has schema 2.
func (s *Store) HasChecksums() bool { return s.diskWriter.hasChecksums.Load() }

// SetChecksums writes the file anew with checksums (schema 2), or without (schema 1, which older programs can read).
// It does nothing if the file is so already. It needs room for a second copy of the database, and its error says how
// much that is. Reads go on meanwhile, and so do writes, until Config.MaxPending bytes wait.
//
// A crash leaves the old file or the new one, with the same content.
func (s *Store) SetChecksums(ctx context.Context, on bool) error {
	return s.repairs.noteDamage(s.diskWriter.doSwap(ctx, func() error {
		if s.HasChecksums() == on {
			return nil
		}
		return s.diskWriter.rewrite(ctx, on)
	}))
}

// rewrite replaces the file by a copy of its content. The state in memory stays.
func (d *diskWriter) rewrite(ctx context.Context, checksums bool) error {
	began := time.Now()
	if err := d.flush(); err != nil {
		return err
	}
	if err := emptyWAL(d.conn); err != nil {
		return err
	}
	d.sinceCheckpoint.bytes, d.sinceCheckpoint.flushes = 0, 0
	if err := d.stageOwnCopy(checksums, func(b *Builder) error { return d.copyInto(ctx, b) }); err != nil {
		return err
	}
	if err := d.swapOpen(d.s.readers.pool.Swap); err != nil {
		return err
	}
	d.observeRewrite()
	d.s.log.Info("the database was written anew", "checksums", checksums, "took", time.Since(began))
	return nil
}

// doSwap is do for a function that stages a copy of the store's own file. It waits for an Adopt.
func (d *diskWriter) doSwap(ctx context.Context, fn func() error) error {
	d.s.repairs.replacing <- struct{}{}
	defer func() { <-d.s.repairs.replacing }()
	return d.do(ctx, fn)
}

// stageOwnCopy is stageNewFile for the open store. It must run within doSwap.
func (d *diskWriter) stageOwnCopy(checksums bool, fill func(*Builder) error) error {
	// If the staged image were gone, AdoptFile would take the adoption for complete.
	isStaged, err := exists(d.s.cfg.Path + nextSuffix)
	if isStaged && d.s.repairs.isAdoptionUnfinished {
		err = errors.New("another member's database is waiting to replace this one")
	}
	if err := cmp.Or(d.reopenErr, err); err != nil {
		return err
	}
	bytes := d.usedBytes.Load() * 5 / 4 // checksums make the smallest rows a quarter larger
	return stageNewFile(d.s.cfg.Path, bytes, checksums, fill)
}

var errInUse = errors.New("the database is in use by a long read or by another program")

// emptyWAL copies SQLite's WAL into the file and empties it. Then the file alone has the whole database.
func emptyWAL(c *conn) error {
	return c.query("PRAGMA wal_checkpoint(TRUNCATE)", func(row []column) error {
		if busy := row[0].Int; busy != 0 {
			return errInUse
		}
		return nil
	})
}

// copyInto writes the content of the file with b, and finishes it.
func (d *diskWriter) copyInto(ctx context.Context, b *Builder) error {
	err := scanAllRows(ctx, d.conn, d.at, withValues, func(r *storedRow) error {
		if wait.IsClosed(d.interrupted) || wait.IsClosed(d.quit) {
			return ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		return b.insertOne(&r.Row, r.time)
	})
	if err == nil {
		err = scanAllRecords(d.conn, d.at, b.SetRecord)
	}
	if err != nil {
		return err
	}
	return b.finishAt(ctx, d.at)
}
