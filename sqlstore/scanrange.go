package sqlstore

import (
	"context"
	"errors"
)

// scanRange calls fn for the rows with IDs in [lo, hi), which must be in the file, in ascending order. Only rows
// whose keys are in values get their value; nil means none. Key and value are in SQLite's memory, until fn calls
// detach on the row. fn must not keep its argument. It may return errStop instead of using a row.
//
// It reads the heads of all rows, also where a caller wants few keys: a row with a damaged key would not match a
// condition in SQL, and would be left out silently. From the compaction floor on, it returns a Damage if rows are
// missing. That shows only at the end, so the caller must not use the rows before.
func (s *Store) scanRange(lo, hi ID, values *Span, fn func(*storedRow) error) error {
	sql, args := rangeQuery(lo, hi, values)
	floor := s.mem.floor.Load()
	counted, found, end := max(lo, MakeID(floor, 0)), int64(0), hi
	err := s.readers.read(func(r *reader) error {
		row := &storedRow{Row: Row{ID: lo - 1}}
		return r.conn.scan(context.Background(), r.conn.adapt(sql), func(cols []column) error {
			previous := row.ID
			err := r.conn.decodeHead(cols, row)
			switch {
			case err != nil:
			case row.ID <= previous || row.ID >= hi:
				err = damagef("row %d comes after row %d", row.ID, previous)
			case values != nil && values.Contains(row.Key):
				err = r.conn.decodeValue(cols[headCols], row)
			}
			if err == nil {
				err = fn(row)
			}
			if errors.Is(err, errStop) {
				end = row.ID
			} else if row.ID >= counted {
				found++
			}
			return err
		}, args...)
	})
	if err != nil {
		return err
	}
	s.mem.mu.RLock()
	want, isCompacted := s.mem.index.ids.between(counted, end), s.mem.floor.Load() > counted.Rev()
	s.mem.mu.RUnlock()
	if found != want && !isCompacted {
		const text = "the revisions %d to %d have %d rows instead of %d"
		return s.repairs.noteDamage(damagef(text, counted.Rev(), (end - 1).Rev(), found, want))
	}
	return nil
}

// rangeQuery returns the statement for scanRange, and its arguments.
func rangeQuery(lo, hi ID, values *Span) (sql string, args []any) {
	value := "NULL"
	switch {
	case values == nil:
	case values.Single:
		value, args = "iif(key = ?, value, NULL)", []any{[]byte(values.Key)}
	case values.End != "":
		value, args = "iif(key >= ? AND key < ?, value, NULL)", []any{[]byte(values.Key), []byte(values.End)}
	case values.Key != "":
		value, args = "iif(key >= ?, value, NULL)", []any{[]byte(values.Key)}
	default:
		value = "value"
	}
	sql = "SELECT " + headColumns + ", " + value + " FROM revisions WHERE id >= ? AND id < ? ORDER BY id"
	return sql, append(args, int64(lo), int64(hi))
}
