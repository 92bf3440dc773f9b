package sqlstore

import (
	"database/sql/driver"
	"slices"
	"strings"
)

const (
	// rowColumns is the number of parameters of sqlInsertRow.
	rowColumns = 7
	// rowsPerInsert rows share a statement, which then finds the end of the table only once.
	rowsPerInsert = 32
	// maxInsertBytes bounds these rows, since the driver copies all of them first.
	maxInsertBytes = 256 << 10
)

// sqlInsertRows inserts rowsPerInsert rows. With OR FAIL, SQLite keeps no journal to undo a part of
// the statement; after an error the whole transaction is rolled back anyway.
var sqlInsertRows = strings.Replace(sqlInsertRow, "INSERT", "INSERT OR FAIL", 1) + strings.Repeat(",(?,?,?,?,?,?,?)", rowsPerInsert-1)

// writeConn is the connection that the disk writer writes with, and its prepared statements.
type writeConn struct {
	conn                    *conn
	insertRow, deleteRow    *stmt
	putRecord, deleteRecord *stmt
	putMeta, insertRows     *stmt
}

// newWriteConn prepares the file of c for writing: its schema, pragmas and statements. If it
// returns an error, the caller still has to close c.
func newWriteConn(c *conn, path string) (w writeConn, err error) {
	if err := initSchema(c, path); err != nil {
		return writeConn{}, err
	}
	w.conn = c
	for _, s := range []struct {
		to  **stmt
		sql string
	}{
		{&w.insertRow, sqlInsertRow}, {&w.deleteRow, sqlDeleteRow},
		{&w.putRecord, sqlPutRecord}, {&w.deleteRecord, sqlDeleteRecord},
		{&w.putMeta, sqlPutMeta}, {&w.insertRows, sqlInsertRows},
	} {
		if *s.to, err = c.prepare(s.sql, 0); err != nil {
			return writeConn{}, err
		}
	}
	return w, nil
}

// insert inserts the rows of commits.
func (w *writeConn) insert(commits []*Commit) error {
	args, size := make([]driver.Value, 0, rowsPerInsert*rowColumns), int64(0)
	for _, c := range commits {
		for i := range c.Rows {
			r := &c.Rows[i]
			var value any // NULL for a tombstone
			if !r.Tombstone() {
				value = r.Value
			}
			args = append(args, int64(r.ID), r.KeyBytes(), r.Create, r.Version, r.Lease, c.Time, value)
			if size += r.size(); len(args) < cap(args) && size < maxInsertBytes {
				continue
			}
			if err := w.insertColumns(args); err != nil {
				return err
			}
			args, size = args[:0], 0
		}
	}
	return w.insertColumns(args)
}

// insertColumns inserts up to rowsPerInsert rows, given as their columns.
func (w *writeConn) insertColumns(args []driver.Value) error {
	if len(args) == rowsPerInsert*rowColumns {
		return w.insertRows.exec(args...)
	}
	for row := range slices.Chunk(args, rowColumns) {
		if err := w.insertRow.exec(row...); err != nil {
			return err
		}
	}
	return nil
}
