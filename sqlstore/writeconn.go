package sqlstore

import (
	"database/sql/driver"
	"maps"
	"slices"
	"strings"
)

const (
	// rowsPerInsert rows share a statement, which then finds the end of the table only once.
	rowsPerInsert = 32
	// maxInsertBytes bounds these rows, since the driver copies all of them first.
	maxInsertBytes = 256 << 10
)

// writeConn is a connection that writes, and its prepared statements. All changes of a file go through its methods,
// which keep the sums in at.
type writeConn struct {
	conn *conn
	// at is the position of the file with the changes so far. putPosition must be called before each commit.
	at position

	rowColumns                             int // number of parameters of insertRow
	insertRow, insertRows, deleteRow       *stmt
	putRecord, deleteRecord, recordSumStmt *stmt
	putMeta                                *stmt
}

// newWriteConn prepares the statements for a file whose schema is checked, and reads its position. If it returns an
// error, the caller still has to close c.
func newWriteConn(c *conn) (w writeConn, err error) {
	if w.at, err = readPosition(c); err != nil {
		return writeConn{}, err
	}
	err = w.prepare(c)
	return w, err
}

func (w *writeConn) prepare(c *conn) (err error) {
	insert, putRecord := sqlInsertRowV1, sqlPutRecordV1
	if c.hasChecksums {
		insert, putRecord = sqlInsertRow, sqlPutRecord
	}
	w.conn, w.rowColumns = c, strings.Count(insert, "?")
	// With OR FAIL, SQLite keeps no journal to undo a part of the statement. After an error the whole transaction
	// is rolled back anyway.
	_, values, _ := strings.Cut(insert, "VALUES")
	insertMany := strings.Replace(insert, "INSERT", "INSERT OR FAIL", 1) + strings.Repeat(","+values, rowsPerInsert-1)
	for _, s := range []struct {
		to  **stmt
		sql string
	}{
		{&w.insertRow, insert}, {&w.insertRows, insertMany}, {&w.deleteRow, sqlDeleteRow},
		{&w.putRecord, putRecord}, {&w.deleteRecord, sqlDeleteRecord}, {&w.recordSumStmt, c.adapt(sqlRecordSum)},
		{&w.putMeta, sqlPutMeta},
	} {
		if *s.to, err = c.prepare(s.sql, 1); err != nil {
			return err
		}
	}
	return nil
}

// appendColumns appends the parameters of insertRow to args, and adds the row to the sum.
func (w *writeConn) appendColumns(args []driver.Value, r *Row, unixMilli int64) []driver.Value {
	var value any // NULL for a tombstone
	switch {
	case r.Tombstone():
	case r.Value == nil:
		value = []byte{}
	default:
		value = r.Value
	}
	args = append(args, int64(r.ID), r.KeyBytes(), r.Create, r.Version, r.Lease, unixMilli, value)
	if !w.conn.hasChecksums {
		return args
	}
	w.at.rowsSum += sumOfID(r.ID)
	return append(args, rowChecksum(r, unixMilli, crcOf(r.Value)))
}

// insertOne inserts one row.
func (w *writeConn) insertOne(r *Row, unixMilli int64) error {
	return w.insertRow.exec(w.appendColumns(make([]driver.Value, 0, w.rowColumns), r, unixMilli)...)
}

func (w *writeConn) insertStored(r *storedRow) error { return w.insertOne(&r.Row, r.time) }

// insertLost inserts a row without its value. Its head keeps the CRC of the value, so that reads fail, and a good copy
// can still be recognised.
func (w *writeConn) insertLost(head *storedRow) error {
	w.at.rowsSum += sumOfID(head.ID)
	checksum := rowChecksum(&head.Row, head.time, valueCRCOf(head.checksum))
	return w.insertRow.exec(
		int64(head.ID), head.KeyBytes(), head.Create, head.Version, head.Lease, head.time, nil, checksum)
}

// insert inserts the rows of commits, except for some of them, which omitted has in ascending order.
func (w *writeConn) insert(commits []*Commit, omitted []ID) error {
	args, size := make([]driver.Value, 0, rowsPerInsert*w.rowColumns), int64(0)
	for _, c := range commits {
		for i := range c.Rows {
			if len(omitted) > 0 && omitted[0] == c.Rows[i].ID {
				omitted = omitted[1:]
				continue
			}
			args = w.appendColumns(args, &c.Rows[i], c.Time)
			size += c.Rows[i].size()
			if len(args) < cap(args) && size < maxInsertBytes {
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
	if len(args) == rowsPerInsert*w.rowColumns {
		return w.insertRows.exec(args...)
	}
	for row := range slices.Chunk(args, w.rowColumns) {
		if err := w.insertRow.exec(row...); err != nil {
			return err
		}
	}
	return nil
}

// removeRow deletes a row that the file has.
func (w *writeConn) removeRow(id ID) error {
	if w.conn.hasChecksums {
		w.at.rowsSum -= sumOfID(id)
	}
	return w.deleteRow.exec(int64(id))
}

// storedRecordSum returns the checksum of a record in the file, which is 0 without checksums.
func (w *writeConn) storedRecordSum(kind, name string) (checksum int64, found bool, err error) {
	err = w.recordSumStmt.query(func(cols []driver.Value) error {
		checksum, found = cols[0].(int64)
		return errStop
	}, kind, name)
	return checksum, found, err
}

// setRecord writes a record, or deletes it if data is nil.
func (w *writeConn) setRecord(kind, name string, data []byte) error {
	args := []driver.Value{kind, name, data}
	if w.conn.hasChecksums {
		old, _, err := w.storedRecordSum(kind, name)
		if err != nil {
			return err
		}
		w.at.recordsSum -= old
		if data != nil {
			checksum := recordChecksum(kind, name, data)
			w.at.recordsSum += checksum
			args = append(args, checksum)
		}
	}
	if data == nil {
		return w.deleteRecord.exec(kind, name)
	}
	return w.putRecord.exec(args...)
}

// clearRecords deletes all records.
func (w *writeConn) clearRecords() error {
	w.at.recordsSum = 0
	return w.conn.exec("DELETE FROM records")
}

// putPosition writes at into table meta.
func (w *writeConn) putPosition() error {
	meta := w.at.meta(w.conn.hasChecksums)
	for _, name := range slices.Sorted(maps.Keys(meta)) { // so that the same data gives the same file
		if err := w.putMeta.exec(name, meta[name]); err != nil {
			return err
		}
	}
	return nil
}

// transaction calls fn within a transaction. If fn returns nil, it writes the position and commits.
func (w *writeConn) transaction(fn func() error) error {
	if err := w.conn.exec("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	before := w.at
	err := fn()
	if err == nil {
		err = w.putPosition()
	}
	if err == nil {
		err = w.conn.exec("COMMIT")
	}
	if err != nil {
		// SQLite may have rolled back already; then this returns an error that does not matter.
		_ = w.conn.exec("ROLLBACK")
		w.at = before
	}
	return err
}
