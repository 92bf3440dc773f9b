package sqlstore

import (
	"maps"
	"slices"
	"strings"
)

const (
	// rowsPerInsert rows share a statement, which then finds the end of the table only once.
	rowsPerInsert = 32
	// maxInsertBytes bounds these rows, since all of them are copied first.
	maxInsertBytes = 256 << 10
)

// writeConn is a connection that writes, and its prepared statements. All changes of a file go through its methods,
// which keep the sums in at.
type writeConn struct {
	conn *conn
	// at is the position of the file with the changes so far. putPosition must be called before each commit.
	at position

	insertRow, insertRows, deleteRow       stmt
	putRecord, deleteRecord, recordSumStmt stmt
	putMeta                                stmt
}

// newWriteConn checks the schema of a file, reads its position and prepares the statements. If it returns an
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
	w.conn = c
	// With OR FAIL, SQLite keeps no journal to undo a part of the statement. After an error the whole transaction
	// is rolled back anyway.
	_, values, _ := strings.Cut(insert, "VALUES")
	insertMany := strings.Replace(insert, "INSERT", "INSERT OR FAIL", 1) + strings.Repeat(","+values, rowsPerInsert-1)
	for _, s := range []struct {
		to  *stmt
		sql string
	}{
		{&w.insertRow, insert}, {&w.insertRows, insertMany}, {&w.deleteRow, sqlDeleteRow},
		{&w.putRecord, putRecord}, {&w.deleteRecord, sqlDeleteRecord}, {&w.recordSumStmt, c.adapt(sqlRecordSum)},
		{&w.putMeta, sqlPutMeta},
	} {
		if *s.to, err = c.prepare(s.sql); err != nil {
			return err
		}
	}
	return nil
}

// bindRow sets the next parameters of insertRow or insertRows, and adds the row to the sum.
func (w *writeConn) bindRow(s stmt, r *Row, unixMilli int64) error {
	value := r.Value
	if r.Tombstone() {
		value = nil // NULL
	} else if value == nil {
		value = []byte{}
	}
	err := s.Bind(int64(r.ID), r.KeyBytes(), r.Create, r.Version, r.Lease, unixMilli, value)
	if err == nil && w.conn.hasChecksums {
		w.at.rowsSum += sumOfID(r.ID)
		err = s.Bind(rowChecksum(r, unixMilli, crcOf(r.Value)))
	}
	if err != nil {
		_ = s.Reset() // no step has run
	}
	return err
}

// insertOne inserts one row.
func (w *writeConn) insertOne(r *Row, unixMilli int64) error {
	if err := w.bindRow(w.insertRow, r, unixMilli); err != nil {
		return err
	}
	return w.insertRow.exec()
}

// insertLost inserts a row without its value. Its head keeps the CRC of the value, so that reads fail, and a good copy
// can still be recognised.
func (w *writeConn) insertLost(head *storedRow) error {
	w.at.rowsSum += sumOfID(head.ID)
	checksum := rowChecksum(&head.Row, head.time, valueCRCOf(head.checksum))
	return w.insertRow.exec(
		int64(head.ID), head.KeyBytes(), head.Create, head.Version, head.Lease, head.time, nil, checksum)
}

// insert inserts the rows of commits, except for some of them, which omitted has in ascending order. It calls
// done with the size of each commit.
func (w *writeConn) insert(commits []*Commit, omitted []ID, done func(bytes int64)) error {
	group := rowGroup{w: w}
	add := func(row *Row, unixMilli int64) error {
		if len(omitted) > 0 && omitted[0] == row.ID {
			omitted = omitted[1:]
			return nil
		}
		return group.add(row, unixMilli)
	}
	for _, c := range commits {
		if err := c.eachBetween(0, endOfIDs, add); err != nil {
			return err
		}
		done(c.size())
	}
	return group.insert()
}

// rowGroup collects rows that can share a statement. The caller must call insert at the end.
type rowGroup struct {
	w     *writeConn
	rows  [rowsPerInsert]*Row
	times [rowsPerInsert]int64
	count int
	bytes int64
}

// add keeps the row, and inserts the group if that is full.
func (g *rowGroup) add(row *Row, unixMilli int64) error {
	g.rows[g.count], g.times[g.count] = row, unixMilli
	g.count++
	g.bytes += row.size()
	if g.count < rowsPerInsert && g.bytes < maxInsertBytes {
		return nil
	}
	return g.insert()
}

// insert inserts the rows and empties the group.
func (g *rowGroup) insert() (err error) {
	rows := g.rows[:g.count]
	g.count, g.bytes = 0, 0
	if len(rows) < rowsPerInsert {
		for i := 0; i < len(rows) && err == nil; i++ {
			err = g.w.insertOne(rows[i], g.times[i])
		}
		return err
	}
	for i, row := range rows {
		if err := g.w.bindRow(g.w.insertRows, row, g.times[i]); err != nil {
			return err
		}
	}
	return g.w.insertRows.exec()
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
	err = w.recordSumStmt.query(func(cols []column) error {
		checksum, found = cols[0].Int, true
		return errStop
	}, kind, name)
	return checksum, found, err
}

// setRecord writes a record, or deletes it if data is nil.
func (w *writeConn) setRecord(kind, name string, data []byte) error {
	args := []any{kind, name, data}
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
	before := w.at
	err := w.conn.transaction(func() error {
		if err := fn(); err != nil {
			return err
		}
		return w.putPosition()
	})
	if err != nil {
		w.at = before
	}
	return err
}
