package sqlstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// FileSummary describes the content of a database file.
type FileSummary struct {
	Rev      int64  // newest revision
	Floor    int64  // compaction floor, -1 if it was never compacted
	Applied  uint64 // raft index of its state
	Owner    uint64 // member that the file belonged to
	Versions int64  // number of rows: all versions of all keys
	Bytes    int64  // size of the database, without the tail
}

// Inspect checks a database file completely: its header, its schema, every page and every row. No
// program may write the file meanwhile. Inspect changes nothing and ignores a WAL beside the file.
// It needs a hundredth of the file in memory, or less. It calls record, if that is not nil, for each record.
// tail is how many bytes follow after the last page, for example a checksum.
//
// If the file is damaged or no limpet database, Inspect returns ErrImageRefused with the reason. It
// returns ctx.Err() when ctx ends.
//
// In a file without checksums, a changed bit inside a key or a value is not detected.
func Inspect(ctx context.Context, file string, tail int64, record func(kind, name string, data []byte) error) (*FileSummary, error) {
	if err := checkHeader(file, tail); err != nil {
		return nil, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	c, err := openImmutable(file)
	if err != nil {
		return nil, refusedError(file, err)
	}
	p := &FileSummary{Bytes: info.Size() - tail}
	if err = errors.Join(p.read(ctx, c, record), c.close()); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, refusedError(file, err)
	}
	return p, nil
}

// read does the checks that need a connection, and sets all fields but Bytes.
func (p *FileSummary) read(ctx context.Context, c *conn, record func(kind, name string, data []byte) error) error {
	at, err := checkPosition(c)
	if err != nil {
		return err
	}
	p.Rev, p.Floor, p.Applied, p.Owner = at.rev, at.floor, at.applied, at.owner
	if rows, err := sweep(ctx, c, at); err == nil {
		p.Versions = rows
		return scanAllRecords(c, at, record)
	}

	if err := quickCheck(ctx, c); err != nil {
		return err
	}
	err = scanAllRows(ctx, c, at, withValues, func(*storedRow) error {
		p.Versions++
		return nil
	})
	if err != nil {
		return err
	}
	return scanAllRecords(c, at, record)
}

// readFile calls fn with a connection to a file that no program writes, and with the position of the file.
func readFile(file string, fn func(*conn, position) error) error {
	c, err := openImmutable(file)
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	at, err := readPosition(c)
	if err == nil {
		err = fn(c, at)
	}
	if err = errors.Join(err, c.close()); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return nil
}

// Extent says which part of the history a database file has.
type Extent struct {
	Rev       int64  // newest revision
	Floor     int64  // compaction floor, -1 if it was never compacted
	Compacted int64  // floor up to which compacted rows have been removed, -1 if none were; at most Floor
	Applied   uint64 // raft index of its state
}

// ReadRecords calls record for each record of a database file, and returns the extent of the file.
// No program may write the file meanwhile. Unlike Inspect, ReadRecords reads no rows and checks no
// pages.
func ReadRecords(file string, record func(kind, name string, data []byte) error) (e Extent, err error) {
	err = readFile(file, func(c *conn, at position) error {
		e = Extent{Rev: at.rev, Floor: at.floor, Compacted: at.compacted, Applied: at.applied}
		return scanAllRecords(c, at, record)
	})
	return e, err
}

// CountKeys returns the number of keys at the newest revision of a database file. No program may
// write the file meanwhile. It needs memory for each key, as an open store does.
func CountKeys(file string) (keys int, err error) {
	err = readFile(file, func(c *conn, at position) error {
		index, err := scanIndex(c, at, headsOnly, anyRoom)
		if err == nil {
			keys = index.liveKeys
		}
		return err
	})
	return keys, err
}

// ReadFile calls fn for each row of a database file, in the order of the IDs. No program may write
// the file meanwhile. fn must not keep the row. ReadFile changes nothing.
func ReadFile(path string, fn func(*Row) error) error {
	return readFile(path, func(c *conn, at position) error {
		return scanAllRows(context.Background(), c, at, withValues, func(r *storedRow) error {
			r.Key, r.Value = strings.Clone(r.Key), bytes.Clone(r.Value)
			return fn(&r.Row)
		})
	})
}
