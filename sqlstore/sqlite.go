package sqlstore

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net/url"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"limpet/sqlstore/internal/walindex"
)

// A process loses its POSIX locks on a file when it closes any descriptor of that file, as the scrub and
// dropPageCache do. A sqlite3 shell would then take itself for the last user of the database, and delete its WAL. So
// SQLite must use locks that belong to its own descriptors. Linux has them since 3.15.
func init() {
	_, _ = sqlite.OFDLocking(true)
	walindex.Install()
}

// conn is one SQLite connection. Only one goroutine at a time may use it. It calls the driver
// directly: the pool and the conversions of database/sql take a third more time for each row, and a
// store with one writer and a few readers does not need them.
type conn struct {
	driver driver.Conn
	stmts  []driver.Stmt // closed by close; SQLite keeps a connection open as long as it has open statements

	// checkSchema sets these.
	hasChecksums bool  // the file has schema 2
	pageSize     int64 // of the file, in bytes
}

// openConn opens the database at path and runs the pragmas in their order.
func openConn(path string, pragmas []string) (*conn, error) {
	dc, err := (&sqlite.Driver{}).Open(path)
	// Opening only reads the header of the file. The driver turns on SQLite's extended codes after that.
	if e, ok := errors.AsType[*sqlite.Error](err); ok && e.Code() == sqlite3.SQLITE_IOERR {
		return nil, &Damage{Err: err}
	}
	if err != nil {
		return nil, err
	}
	c := &conn{driver: dc}
	if err := c.setPragmas(pragmas); err != nil {
		return nil, errors.Join(err, dc.Close())
	}
	return c, nil
}

// openReadOnly opens the database at path for reading. When such a connection is closed, even as
// the last one, it neither copies SQLite's WAL into the file nor removes the WAL. That matters if
// the file was replaced while it was open: the WAL at this path then belongs to another database.
func openReadOnly(path string, pragmas []string) (*conn, error) {
	return openConn(uri(path, "mode=ro"), pragmas)
}

// openImmutable opens a file that no program writes. It ignores a WAL and creates no files.
func openImmutable(path string) (*conn, error) {
	return openConn(uri(path, "mode=ro&immutable=1"), nil)
}

// uri returns a SQLite URI (https://www.sqlite.org/uri.html). Slashes in the path are escaped, so
// that SQLite does not take the beginning of the path for an authority.
func uri(path, query string) string { return "file:" + url.PathEscape(path) + "?" + query }

func (c *conn) setPragmas(pragmas []string) error {
	for _, p := range pragmas {
		if err := c.exec("PRAGMA " + p); err != nil {
			return fmt.Errorf("PRAGMA %s: %w", p, err)
		}
	}
	return nil
}

func (c *conn) close() error {
	var errs []error
	for _, s := range c.stmts {
		errs = append(errs, s.Close())
	}
	c.stmts = nil
	return errors.Join(append(errs, c.driver.Close())...)
}

func (c *conn) exec(sql string, args ...driver.Value) error {
	_, err := c.driver.(driver.ExecerContext).ExecContext(context.Background(), sql, namedValues(args))
	return asDamage(err)
}

// int64 runs a query that returns one number, such as a PRAGMA.
func (c *conn) int64(sql string) (int64, error) {
	var n int64
	err := c.query(sql, 1, func(row []driver.Value) error {
		v, ok := row[0].(int64)
		if !ok {
			return fmt.Errorf("%s: got %T, want a number", sql, row[0])
		}
		n = v
		return errStop
	})
	return n, err
}

// query runs sql once and calls fn for each row. fn must not keep the slice.
func (c *conn) query(sql string, cols int, fn func(row []driver.Value) error, args ...driver.Value) error {
	return c.queryContext(context.Background(), sql, cols, fn, args...)
}

// queryContext does what query does, and ends when ctx ends, also between two rows.
func (c *conn) queryContext(ctx context.Context, sql string, cols int, fn func(row []driver.Value) error, args ...driver.Value) error {
	rows, err := c.driver.(driver.QueryerContext).QueryContext(ctx, sql, namedValues(args))
	if err != nil {
		return asDamage(err)
	}
	return forEachRow(rows, make([]driver.Value, cols), fn)
}

// stmt is a prepared statement. Its slices for arguments and columns are used again for each call.
type stmt struct {
	s    driver.Stmt
	args []driver.NamedValue
	cols []driver.Value
}

func (c *conn) prepare(sql string, cols int) (*stmt, error) {
	s, err := c.driver.Prepare(sql)
	if err != nil {
		return nil, fmt.Errorf("prepare %q: %w", sql, asDamage(err))
	}
	c.stmts = append(c.stmts, s)
	return &stmt{s: s, cols: make([]driver.Value, cols)}, nil
}

func (s *stmt) bind(args []driver.Value) []driver.NamedValue {
	if len(s.args) != len(args) {
		s.args = namedValues(args)
	}
	for i := range args {
		s.args[i].Value = args[i]
	}
	return s.args
}

func (s *stmt) exec(args ...driver.Value) error {
	_, err := s.s.(driver.StmtExecContext).ExecContext(context.Background(), s.bind(args))
	return asDamage(err)
}

func (s *stmt) query(fn func(row []driver.Value) error, args ...driver.Value) error {
	rows, err := s.s.(driver.StmtQueryContext).QueryContext(context.Background(), s.bind(args))
	if err != nil {
		return asDamage(err)
	}
	return forEachRow(rows, s.cols, fn)
}

// errStop is returned by a callback to end an iteration without an error.
var errStop = errors.New("stop")

// forEachRow calls fn for each row, until fn returns an error, and closes rows. dest has room for
// the columns.
func forEachRow(rows driver.Rows, dest []driver.Value, fn func([]driver.Value) error) (err error) {
	defer func() {
		if cerr := rows.Close(); err == nil {
			err = cerr
		}
	}()
	for {
		switch err := rows.Next(dest); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return asDamage(err)
		}
		if err := fn(dest); err != nil {
			if errors.Is(err, errStop) {
				return nil
			}
			return err
		}
	}
}

func namedValues(args []driver.Value) []driver.NamedValue {
	out := make([]driver.NamedValue, len(args))
	for i, a := range args {
		out[i] = driver.NamedValue{Ordinal: i + 1, Value: a}
	}
	return out
}
