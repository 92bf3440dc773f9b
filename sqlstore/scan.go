package sqlstore

import (
	"context"
	"database/sql/driver"
	"errors"
)

// storedRow is a row with all its columns.
type storedRow struct {
	Row
	time     int64
	checksum int64

	isMarkedLost bool // the file has it without its value; only checkAllButValues sets this
}

// Invariant (I10): rows and records leave the file only through decodeNumbers, decodeValue and decodeRecord.

// decodeHead sets all of r but the value from headColumns, and checks it. It also checks the types, since SQLite
// stores values of any type in any column.
func (c *conn) decodeHead(cols []driver.Value, r *storedRow) error {
	id, isID := cols[0].(int64)
	key, isKey := cols[1].([]byte)
	if !isID || !isKey {
		return damagef("row %v holds a value of the wrong type", cols[0])
	}
	return c.decodeNumbers(ID(id), stringOf(key), cols[2:], r)
}

// decodeNumbers is decodeHead for numberColumns, if ID and key are known. The checksum covers these, too.
func (c *conn) decodeNumbers(id ID, key string, cols []driver.Value, r *storedRow) error {
	create, isCreate := cols[0].(int64)
	n, isVersion := cols[1].(int64)
	lease, isLease := cols[2].(int64)
	r.Row = Row{ID: id, Key: key, Create: create, Version: n, Lease: lease}
	r.time, _ = cols[3].(int64) // without checksums, a wrong type counts as unknown: no decision depends on the time
	r.checksum, _ = cols[4].(int64)
	switch {
	case !isCreate || !isVersion || !isLease:
		return damagef("row %d holds a value of the wrong type", id)
	case r.ID.Rev() < Initial, create < 0, create > r.ID.Rev(), n < 0, n > 0 && create == 0:
		return damagef("row %d holds create_revision %d, version %d", id, create, n)
	case c.hasChecksums && r.checksum != rowChecksum(&r.Row, r.time, valueCRCOf(r.checksum)):
		return damagef("the head of row %d does not match its checksum", id)
	}
	return nil
}

// decodeValue sets the value of r, whose head is decoded, and checks it.
func (c *conn) decodeValue(col driver.Value, r *storedRow) error {
	r.Value, _ = col.([]byte)
	isChanged := c.hasChecksums && crcOf(r.Value) != valueCRCOf(r.checksum)
	switch {
	case !isChanged:
		return nil
	case col == nil:
		return &Damage{ID: r.ID, Key: r.Key, Err: errValueLost}
	}
	return &Damage{ID: r.ID, Key: r.Key, Err: errValueChanged}
}

// decodeRow sets r from headColumns, and from the value if that follows.
func (c *conn) decodeRow(cols []driver.Value, r *storedRow) error {
	if err := c.decodeHead(cols, r); err != nil || len(cols) == headCols {
		return err
	}
	return c.decodeValue(cols[headCols], r)
}

// decodeRecord converts recordColumns, and checks them.
func (c *conn) decodeRecord(cols []driver.Value) (r Record, checksum int64, err error) {
	kind, isKind := cols[0].(string)
	name, isName := cols[1].(string)
	data, isData := cols[2].([]byte)
	checksum, _ = cols[3].(int64)
	switch {
	case !isKind || !isName || !isData:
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

// scanAllRows calls fn for each row of a file at a position, in the order of the IDs. fn may be nil, and must not
// keep its argument. That rows are missing shows only at the end, so the caller must not use them before.
func scanAllRows(ctx context.Context, c *conn, at position, d depth, fn func(*storedRow) error) error {
	sql, cols := sqlAllHeads, headCols
	if d != headsOnly {
		sql, cols = sqlAllRows, rowCols
	}
	row, sum := new(storedRow), int64(0)
	err := c.queryContext(ctx, c.adapt(sql), cols, func(cols []driver.Value) error {
		previous := row.ID
		switch err := c.decodeRow(cols, row); {
		case err != nil && (d != withKeptValues || !errors.Is(err, errValueLost)):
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
		return damagef("rows are missing, or deleted ones have come back")
	}
	return nil
}

// scanAllRecords is scanAllRows for the records, ordered by kind and name.
func scanAllRecords(c *conn, at position, fn func(kind, name string, data []byte) error) error {
	sum := int64(0)
	err := c.query(c.adapt(sqlAllRecords), recordCols, func(cols []driver.Value) error {
		r, checksum, err := c.decodeRecord(cols)
		sum += checksum
		if err != nil || fn == nil {
			return err
		}
		return fn(r.Kind, r.Name, r.Data)
	})
	if err == nil && c.hasChecksums && sum != at.recordsSum {
		return damagef("records are missing, or old ones have come back")
	}
	return err
}

// scanIndex builds the key index by one sequential scan of the revisions. It also checks the records.
func scanIndex(c *conn, at position, d depth) (*keyIndex, error) {
	x := newKeyIndex()
	entries := make(map[string]*entry)
	err := scanAllRows(context.Background(), c, at, d, func(r *storedRow) error {
		x.times.add(r.ID.Rev(), r.time)
		if r.ID.Rev() >= at.floor {
			x.ids.add(r.ID)
		}
		v := version{id: r.ID, create: r.Create, version: r.Version, lease: r.Lease}
		e := entries[r.Key]
		if e == nil {
			entries[r.Key] = &entry{key: r.Key, head: v}
			return nil
		}
		e.pushHead()
		e.head = v
		return nil
	})
	if err == nil {
		err = scanAllRecords(c, at, nil)
	}
	if err != nil {
		return nil, err
	}
	x.load(entries)
	return x, nil
}
