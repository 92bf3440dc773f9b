package sqlstore

import (
	"context"
	"database/sql/driver"
	"fmt"
)

// scanIndex builds the key index by one sequential scan of the revisions.
func scanIndex(c *conn, rev int64) (*keyIndex, error) {
	x := newKeyIndex()
	entries := make(map[string]*entry)
	err := scanVersions(context.Background(), c, rev, func(key []byte, v version, unixMilli int64) {
		x.times.add(v.id.Rev(), unixMilli)
		e := entries[string(key)]
		if e == nil {
			e = &entry{key: string(key), head: v}
			entries[e.key] = e
			return
		}
		e.pushHead()
		e.head = v
	})
	if err != nil {
		return nil, err
	}
	x.load(entries)
	return x, nil
}

// scanVersions calls fn for each row of the revisions, in the order of their IDs. It returns an
// error for a row that no Writer writes at or before revision rev. SQLite has no checksums, so the
// file may be damaged.
func scanVersions(ctx context.Context, c *conn, rev int64, fn func(key []byte, v version, unixMilli int64)) error {
	err := c.queryContext(ctx, sqlScanIndex, 6, func(row []driver.Value) error {
		key, v, err := versionOf(row)
		if err != nil {
			return err
		}
		if v.id.Rev() > rev {
			return fmt.Errorf("a row of revision %d in a file of revision %d", v.id.Rev(), rev)
		}
		at, _ := row[5].(int64) // a wrong type counts as unknown, since no decision depends on the time
		fn(key, v, at)
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the revisions: %w", err)
	}
	return nil
}

// versionOf converts the first columns of a row. It checks their types, since SQLite stores values
// of any type in any column.
func versionOf(row []driver.Value) (key []byte, v version, err error) {
	id, ok := row[0].(int64)
	key, isBlob := row[1].([]byte)
	create, isCreate := row[2].(int64)
	n, isVersion := row[3].(int64)
	lease, isLease := row[4].(int64)
	v = version{id: ID(id), create: create, version: n, lease: lease}
	switch {
	case !ok || !isBlob || !isCreate || !isVersion || !isLease:
		return nil, v, fmt.Errorf("row %v holds a value of the wrong type", row[0])
	case v.id.Rev() < Initial, create < 0, create > v.id.Rev(), n < 0, n > 0 && create == 0:
		return nil, v, fmt.Errorf("row %d holds create_revision %d, version %d", id, create, n)
	}
	return key, v, nil
}

// rowOf converts the columns of a row. It returns an error for values that only a damaged database
// has.
func rowOf(cols []driver.Value) (*Row, error) {
	key, v, err := versionOf(cols[:5])
	if err != nil {
		return nil, err
	}
	value, _ := cols[5].([]byte)
	return &Row{ID: v.id, Key: stringOf(key), Create: v.create, Version: v.version, Lease: v.lease, Value: value}, nil
}
