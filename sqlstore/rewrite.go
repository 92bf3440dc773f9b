package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"limpet/internal/fileutil"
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
	return s.noteDamage(s.diskWriter.do(ctx, func() error {
		if s.HasChecksums() == on {
			return nil
		}
		return s.diskWriter.rewrite(ctx, on)
	}))
}

// rewrite replaces the file by a copy of its content. The state in memory stays.
func (d *diskWriter) rewrite(ctx context.Context, checksums bool) (err error) {
	began := time.Now()
	if err := d.flush(); err != nil {
		return err
	}
	if err := d.checkRoomForCopy(); err != nil {
		return err
	}
	if err := emptyWAL(d.conn); err != nil {
		return err
	}
	d.sinceCheckpoint.bytes, d.sinceCheckpoint.flushes = 0, 0
	b := &Builder{path: d.s.cfg.Path}
	defer func() { err = errors.Join(err, b.Discard()) }()
	if err := b.open(checksums); err != nil {
		return err
	}
	if err := d.copyInto(ctx, b); err != nil {
		return err
	}
	if err := d.switchTo(b); err != nil {
		return d.demandReopen(err)
	}
	d.s.log.Info("the database was written anew", "checksums", checksums, "took", time.Since(began))
	return d.updateSizes()
}

func (d *diskWriter) checkRoomForCopy() error {
	return checkRoomFor(d.s.cfg.Path, d.usedBytes.Load()*5/4) // checksums make the smallest rows a quarter larger
}

// checkRoomFor returns an error if a file of so many bytes does not fit beside the database at path.
func checkRoomFor(path string, bytes int64) error {
	dir := filepath.Dir(path)
	space, err := fileutil.SpaceOf(dir)
	need := bytes + space.Spare()
	if err != nil || space.Free >= need {
		return nil // a full disk is reported when the file is written
	}
	return fmt.Errorf("the disk of %s has %s free, and a new copy of the database needs %s: make room",
		dir, fileutil.SizeText(space.Free), fileutil.SizeText(need))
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

// switchTo gives the finished file of b the name of the database, and opens it. The old WAL must be empty. It is
// removed first, so that no crash leaves it beside the new file.
func (d *diskWriter) switchTo(b *Builder) error {
	for _, suffix := range sidecars {
		if err := removeIfExists(b.path + suffix); err != nil {
			return err
		}
	}
	if err := syncFolder(b.path); err != nil {
		return err
	}
	if err := b.Publish(); err != nil {
		return err
	}
	conn, readers, err := d.s.openConns()
	if err != nil {
		return err
	}
	d.observeRewrite()
	old := d.useConn(conn)
	d.s.readers.Swap(readers).retire()
	return old.close()
}
