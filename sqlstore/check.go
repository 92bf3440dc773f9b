package sqlstore

import (
	"context"
	"errors"

	"limpet/internal/point"
)

// Check reads the whole database, as it is in the file now, and returns a Damage if anything is wrong. Reads and
// writes go on meanwhile, but SQLite's WAL grows. Without checksums it finds only damage of the structure.
func (s *Store) Check(ctx context.Context) error {
	point.Step(s.cfg.Path, "check the database")
	return s.inSnapshot(ctx, func(c *conn, at position) error { return checkEverything(ctx, c, at, withValues) })
}

// inSnapshot is diskWriter.inSnapshot, and reports the damage that it finds.
func (s *Store) inSnapshot(ctx context.Context, fn func(*conn, position) error) error {
	return s.repairs.noteDamage(s.diskWriter.inSnapshot(ctx, fn))
}

// inSnapshot calls fn with a connection that reads one state of the file, and with the position of that state.
// fn runs on the caller's goroutine.
func (d *diskWriter) inSnapshot(ctx context.Context, fn func(*conn, position) error) error {
	var (
		c  *conn
		at position
	)
	err := d.do(ctx, func() (err error) {
		c, at, err = d.openSnapshot()
		return err
	})
	if err == nil {
		err = errors.Join(fn(c, at), c.close())
	}
	return err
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
