package sqlstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"strings"
)

// checkImage reads the whole database in file, and returns its key index and position. No program
// may write the file meanwhile. If the database is damaged, or older than ours, it returns
// ErrImageRefused with the reason. An error of the disk is returned without ErrImageRefused only if
// it happens while the header is read. It changes nothing. The index is the only large thing in
// memory. room is as for scanIndex; with noIndex, none is built.
//
// In a file without checksums, a changed bit inside a key or a value is not detected. Whoever has
// received the file must have compared its hash.
func checkImage(file string, ours position, room int64) (*keyIndex, position, error) {
	if err := checkHeader(file, 0); err != nil {
		return nil, position{}, err
	}
	c, err := openImmutable(file)
	if err != nil {
		return nil, position{}, refusedError(file, err)
	}
	index, at, err := checkContent(c, ours, room)
	switch err = errors.Join(err, c.close()); {
	case errors.Is(err, ErrAdoptAtStart):
		return nil, position{}, err
	case err != nil:
		return nil, position{}, refusedError(file, err)
	}
	return index, at, nil
}

// noIndex is the room of a check that builds no key index.
const noIndex = 0

// CheckImage checks a file as Adopt does, and returns its raft index. Unlike Inspect, it accepts rows whose values
// their member has lost for good.
func CheckImage(file string) (applied uint64, err error) {
	_, at, err := checkImage(file, emptyPosition, noIndex)
	return at.applied, err
}

// maxFormat is the newest version of SQLite's file format: 2 means that the database uses a WAL.
const maxFormat = 2

func refusedError(file string, why error) error {
	return fmt.Errorf("%w: %s: %w", ErrImageRefused, file, why)
}

// checkHeader compares the size and the format of the file with its header
// (https://www.sqlite.org/fileformat.html#the_database_header):
//
//	offset  size  is
//	 0      16    "SQLite format 3" and a zero byte
//	16       2    page size, big-endian: a power of two from 512 on; 1 means 65536
//	18       1    format to write, 1 or 2; SQLite does not write a newer one
//	19       1    format to read
//	28       4    pages in the file, big-endian
//	56       4    text encoding, big-endian
//
// tail is how many bytes follow after the database. The copy of a running member's file may have further pages, which
// belong to its WAL.
func checkHeader(file string, tail int64) (err error) {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var h [100]byte
	switch _, err := io.ReadFull(f, h[:]); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return refusedError(file, fmt.Errorf("it has only %d bytes, too few for a SQLite database", info.Size()))
	case err != nil:
		return err
	}
	if string(h[:16]) != "SQLite format 3\x00" {
		return refusedError(file, errors.New("it does not have a SQLite header"))
	}
	pageBytes := int64(binary.BigEndian.Uint16(h[16:]))
	if pageBytes == 1 {
		pageBytes = 1 << 16
	}
	if pageBytes < 512 || bits.OnesCount64(uint64(pageBytes)) != 1 {
		return refusedError(file, fmt.Errorf("its pages have %d bytes, which SQLite does not allow", pageBytes))
	}
	if h[18] > maxFormat || h[19] > maxFormat {
		return refusedError(file, fmt.Errorf("its format is %d to write and %d to read, want at most %d", h[18], h[19], maxFormat))
	}
	if !isUTF8(h[:]) {
		return refusedError(file, fmt.Errorf("its text encoding is %x, want UTF-8", h[56:60]))
	}
	n := int64(binary.BigEndian.Uint32(h[28:])) * pageBytes
	if more := info.Size() - tail - n; more < 0 || more%pageBytes != 0 {
		return refusedError(file, fmt.Errorf("it has %d bytes, but its header states %d", info.Size()-tail, n))
	}
	return nil
}

// isUTF8 reports whether SQLite always reads the text encoding of a header as UTF-8. It accepts other multiples of 4
// than 0 only the first time that a connection reads the schema (sqlite3InitOne).
func isUTF8(header []byte) bool {
	encoding := binary.BigEndian.Uint32(header[56:])
	return encoding == 0 || encoding%4 == 1
}

func checkContent(c *conn, ours position, room int64) (*keyIndex, position, error) {
	at, err := checkPosition(c)
	if err != nil {
		return nil, at, err
	}
	if at.applied < ours.applied || at.rev < ours.rev || at.floor < ours.floor {
		return nil, at, fmt.Errorf("it is older (%v) than what it would replace (%v)", at, ours)
	}
	if room == noIndex {
		return nil, at, checkEverything(context.Background(), c, at, withKeptValues)
	}

	unchecked := headsOnly
	if _, err := sweep(context.Background(), c, at); err != nil {
		unchecked = withKeptValues
		if err := quickCheck(context.Background(), c); err != nil {
			return nil, at, err
		}
	}
	index, err := scanIndex(c, at, unchecked, room)
	return index, at, err
}

// checkPosition checks the schema and table meta, and returns the position.
func checkPosition(c *conn) (position, error) {
	at, err := readPosition(c)
	switch {
	case err != nil:
		return at, err
	case !at.hasOwner:
		return at, errors.New("it was never written to by a member")
	case at.compacted < -1, at.compacted > at.floor, at.floor > at.rev, at.rev < Initial, at.rev >= 2*MaxRevision:
		return at, fmt.Errorf("its metadata is inconsistent: %v, compacted %d", at, at.compacted)
	}
	return at, nil
}

// quickCheck makes SQLite check every page, also those that have no rows.
func quickCheck(ctx context.Context, c *conn) error { return quickCheckOf(ctx, c, "1") }

// quickCheckOf takes the name of a table, or for the whole file a limit of errors.
func quickCheckOf(ctx context.Context, c *conn, argument string) error {
	if err := checkFirstPage(c); err != nil {
		return err
	}
	return c.scan(ctx, "PRAGMA quick_check("+argument+")", func(row []column) error {
		text := row[0].String()
		if text != "ok" {
			return damagef("quick_check: %s", strings.ReplaceAll(text, "\n", " "))
		}
		return nil
	})
}

// checkFirstPage finds what checkHeader would refuse in an image of c's file, although SQLite reads it.
func checkFirstPage(c *conn) error {
	const sql = "SELECT substr(data, 1, 60), page_count FROM sqlite_dbpage, pragma_page_count WHERE pgno = 1"
	return c.query(sql, func(row []column) error {
		h := row[0].Bytes
		if len(h) < 60 || h[18] > maxFormat || !isUTF8(h) || int64(binary.BigEndian.Uint32(h[28:])) != row[1].Int {
			return damagef("its header is %x, and it has %v pages", h, row[1])
		}
		return nil
	})
}
