package sqlstore

import (
	"context"
	"errors"
)

// Check reads the whole database, as it is in the file now, and returns a Damage if anything is wrong. Reads and
// writes go on meanwhile, but SQLite's WAL grows. Without checksums it finds only damage of the structure.
func (s *Store) Check(ctx context.Context) error {
	return s.inSnapshot(ctx, func(c *conn, at position) error { return checkEverything(ctx, c, at, withValues) })
}

// checkEverything checks all pages, rows and records of a file at a position.
func checkEverything(ctx context.Context, c *conn, at position, d depth) error {
	if err := scanAllRows(ctx, c, at, d, nil); err != nil { // first, since it can name a key
		return err
	}
	if err := scanAllRecords(c, at, nil); err != nil {
		return err
	}
	return quickCheck(ctx, c)
}

// checkNoRowIsMissing is for callers that have scanned rows below the compaction floor, where scanRange cannot tell.
func (s *Store) checkNoRowIsMissing(ctx context.Context) error {
	return s.inSnapshot(ctx, func(c *conn, at position) error { return scanAllRows(ctx, c, at, headsOnly, nil) })
}

// inSnapshot calls fn with a connection that reads one state of the file, and with the position of that state.
func (s *Store) inSnapshot(ctx context.Context, fn func(*conn, position) error) error {
	var (
		c  *conn
		at position
	)
	err := s.diskWriter.do(ctx, func() (err error) {
		c, at, err = s.diskWriter.openSnapshot()
		return err
	})
	if err == nil {
		err = errors.Join(fn(c, at), c.close())
	}
	return s.repairs.noteDamage(err)
}

// openSnapshot opens a connection, and begins a read transaction on it. It does not use a connection of the pool,
// since the pool is small and the transaction may take long. It must run on the disk writer's goroutine: during an
// adoption, the connection could open one file with the WAL of another.
func (d *diskWriter) openSnapshot() (c *conn, at position, err error) {
	if c, err = openReadOnly(d.s.cfg.Path, readerPragmas); err != nil {
		return nil, at, err
	}
	err = c.exec("BEGIN")
	if err == nil {
		err = c.checkSchema()
	}
	if err == nil {
		at, err = readPosition(c)
	}
	if err == nil && c.hasChecksums && at != d.at {
		err = damagef("the file says %v, but %v was written", at, d.at)
	}
	if err != nil {
		return nil, at, errors.Join(err, c.close())
	}
	c.db.Buffer()
	return c, at, nil
}
