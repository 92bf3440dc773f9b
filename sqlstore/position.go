package sqlstore

import (
	"database/sql/driver"
	"errors"
	"fmt"
)

// position has the values of table meta, which say up to where a file has the history.
type position struct {
	rev       int64
	applied   uint64
	floor     int64
	compacted int64
	owner     uint64
	hasOwner  bool // the file has an owner: it was written by a flush or a Builder
}

// String implements fmt.Stringer.
func (p position) String() string {
	return fmt.Sprintf("applied %d, revision %d, floor %d", p.applied, p.rev, p.floor)
}

// readPosition reads table meta. An empty table is that of an empty store.
func readPosition(c *conn) (position, error) {
	meta := map[string]int64{metaRevision: Initial, metaFloor: -1, metaCompacted: -1}
	err := c.query("SELECT name, value FROM meta", 2, func(row []driver.Value) error {
		name, isText := row[0].(string)
		value, isNumber := row[1].(int64)
		if !isText || !isNumber {
			return fmt.Errorf("table meta holds %v = %v", row[0], row[1])
		}
		meta[name] = value
		return nil
	})
	owner, hasOwner := meta[metaOwner]
	return position{
		rev: meta[metaRevision], applied: uint64(meta[metaApplied]),
		floor: meta[metaFloor], compacted: meta[metaCompacted],
		owner: uint64(owner), hasOwner: hasOwner,
	}, err
}

// emptyPosition is the position of an empty store.
var emptyPosition = position{rev: Initial, floor: -1}

// filePosition returns the position of a database that is not open, or emptyPosition if it cannot
// be read. Since its connection is the only one, closing it copies the WAL into the file.
func filePosition(path string) position {
	if present, err := exists(path); err != nil || !present {
		return emptyPosition
	}
	dropPageCache(path) // as in Open
	c, err := openConn(path, []string{"busy_timeout = 1000"})
	if err != nil {
		return emptyPosition
	}
	at, err := readPosition(c)
	if errors.Join(err, c.close()) != nil {
		return emptyPosition
	}
	return at
}
