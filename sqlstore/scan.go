package sqlstore

import (
	"context"
	"errors"
	"strings"

	"limpet/sqlstore/sqlite"
)

// storedRow is a row with all its columns.
type storedRow struct {
	Row
	time     int64
	checksum int64

	isMarkedLost bool // the file has it without its value; only checks of the whole file set this
}

// detach replaces key and value by copies, which share one allocation.
func (r *storedRow) detach() {
	both := append(append(make([]byte, 0, len(r.Key)+len(r.Value)), r.Key...), r.Value...)
	r.Key = stringOf(both[:len(r.Key)])
	if r.Value != nil {
		r.Value = both[len(r.Key):]
	}
}

// Invariant (I10): rows and records leave the file only through decodeNumbers, decodeValue and decodeRecord. Their
// results share the bytes of the columns.

// decodeHead sets all of r but the value from headColumns, and checks it. It also checks the types, since SQLite
// stores values of any type in any column.
func (c *conn) decodeHead(cols []column, r *storedRow) error {
	if cols[0].Type != sqlite.Integer || cols[1].Type != sqlite.Blob {
		return damagef("row %v holds a value of the wrong type", cols[0])
	}
	return c.decodeNumbers(ID(cols[0].Int), stringOf(cols[1].Bytes), cols[2:], r)
}

// decodeNumbers is decodeHead for numberColumns, if ID and key are known. The checksum covers these, too.
func (c *conn) decodeNumbers(id ID, key string, cols []column, r *storedRow) error {
	create, n, lease := cols[0].Int, cols[1].Int, cols[2].Int
	r.Row = Row{ID: id, Key: key, Create: create, Version: n, Lease: lease}
	r.time = cols[3].Int // without checksums, a wrong type counts as unknown: no decision depends on the time
	r.checksum = cols[4].Int
	switch {
	case cols[0].Type != sqlite.Integer, cols[1].Type != sqlite.Integer, cols[2].Type != sqlite.Integer:
		return damagef("row %d holds a value of the wrong type", id)
	case r.ID.Rev() < Initial, create < 0, create > r.ID.Rev(), n < 0, n > 0 && create == 0:
		return damagef("row %d holds create_revision %d, version %d", id, create, n)
	case c.hasChecksums && r.checksum != rowChecksum(&r.Row, r.time, valueCRCOf(r.checksum)):
		return damagef("the head of row %d does not match its checksum", id)
	}
	return nil
}

// decodeValue sets the value of r, whose head is decoded, and checks it.
func (c *conn) decodeValue(col column, r *storedRow) error {
	r.Value = nil
	if col.Type == sqlite.Blob {
		r.Value = col.Bytes
	}
	isChanged := c.hasChecksums && crcOf(r.Value) != valueCRCOf(r.checksum)
	switch {
	case !isChanged:
		return nil
	case col.Type == sqlite.Null:
		return &Damage{ID: r.ID, Key: strings.Clone(r.Key), Err: errValueLost}
	}
	return &Damage{ID: r.ID, Key: strings.Clone(r.Key), Err: errValueChanged}
}

// decodeRow sets r from headColumns, and from the value if that follows.
func (c *conn) decodeRow(cols []column, r *storedRow) error {
	if err := c.decodeHead(cols, r); err != nil || len(cols) == headCols {
		return err
	}
	return c.decodeValue(cols[headCols], r)
}

// decodeKnown sets r from numberColumns and the value.
func (c *conn) decodeKnown(id ID, key string, cols []column, r *storedRow) error {
	if err := c.decodeNumbers(id, key, cols, r); err != nil {
		return err
	}
	return c.decodeValue(cols[numberCols], r)
}

// decodeRecord converts recordColumns, and checks them.
func (c *conn) decodeRecord(cols []column) (r Record, checksum int64, err error) {
	kind, name, data := stringOf(cols[0].Bytes), stringOf(cols[1].Bytes), cols[2].Bytes
	checksum = cols[3].Int
	switch {
	case cols[0].Type != sqlite.Text, cols[1].Type != sqlite.Text, cols[2].Type != sqlite.Blob:
		return r, 0, damagef("table records holds a value of the wrong type")
	case c.hasChecksums && checksum != recordChecksum(kind, name, data):
		return r, 0, damagef("the record %q of kind %q does not match its checksum", name, kind)
	}
	return Record{kind, name, data}, checksum, nil
}

// depth says how much of each row a scan reads and checks.
type depth int

const (
	headsOnly depth = iota
	withValues
	withKeptValues // as withValues, but a row that was written without its lost value is no error
)

// scanAllRows calls fn for each row of a file at a position, in the order of the IDs. fn may be nil. It must
// copy what it keeps: key and value are in SQLite's memory. That rows are missing shows only at the end, so the caller
// must not use them before.
func scanAllRows(ctx context.Context, c *conn, at position, d depth, fn func(*storedRow) error) error {
	sql := sqlAllHeads
	if d != headsOnly {
		sql = sqlAllRows
	}
	row, sum := new(storedRow), int64(0)
	err := c.scan(ctx, c.adapt(sql), func(cols []column) error {
		previous := row.ID
		err := c.decodeRow(cols, row)
		row.isMarkedLost = err != nil && d == withKeptValues && errors.Is(err, errValueLost)
		switch {
		case err != nil && !row.isMarkedLost:
			return err
		case row.ID.Rev() > at.rev:
			return damagef("a row of revision %d in a file of revision %d", row.ID.Rev(), at.rev)
		case row.ID <= previous:
			return damagef("row %d comes after row %d", row.ID, previous)
		}
		sum += sumOfID(row.ID)
		if fn == nil {
			return nil
		}
		return fn(row)
	})
	if err != nil {
		return err
	}
	return c.checkRowsSum(sum, at)
}

// checkRowsSum compares the sum of all rows of a file with that in its position.
func (c *conn) checkRowsSum(sum int64, at position) error {
	if c.hasChecksums && sum != at.rowsSum {
		return damagef("rows are missing, or deleted rows have reappeared")
	}
	return nil
}

// scanAllRecords is scanAllRows for the records, ordered by kind and name.
func scanAllRecords(c *conn, at position, fn func(kind, name string, data []byte) error) error {
	sum := int64(0)
	err := c.query(c.adapt(sqlAllRecords), func(cols []column) error {
		r, checksum, err := c.decodeRecord(cols)
		sum += checksum
		if err != nil || fn == nil {
			return err
		}
		return fn(r.Kind, r.Name, r.Data)
	})
	if err == nil && c.hasChecksums && sum != at.recordsSum {
		return damagef("records are missing, or old records have reappeared")
	}
	return err
}
