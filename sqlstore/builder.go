package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"limpet/internal/fileutil"
	"limpet/internal/point"
)

// buildingSuffix is added to the name of a database until it is complete.
const buildingSuffix = ".building"

// builderPragmas need no journal. Until Publish, no program opens the file, and
// after a crash it is written again from the beginning. Pages that do not fit
// into the cache are written to the file at once, so the memory does not grow with the number of
// rows.
var builderPragmas = []string{
	"journal_mode = OFF", // these two come first, since auto_vacuum writes the file
	"synchronous = OFF",
	"auto_vacuum = INCREMENTAL", // must be set before the first table is created
	"synchronous = NORMAL",      // without a journal, only the commit syncs
	"cache_size = -512",
	"temp_store = MEMORY",
}

// Builder writes a new database with the history of another store. Only one goroutine may use it.
// Its memory does not grow with the number of rows.
type Builder struct {
	path      string
	writeConn // its conn is nil once it is closed
	lastID    ID
	finished  bool // Finish has succeeded, and Publish was not called yet

	file  *os.File // for pacing; SQLite writes through its own descriptor
	paced interface{ Wrote(bytes int64) error }
	size  int64 // of the file, when it was last paced

	unpacedBytes int64 // pacing begins when the file is larger
}

// Build starts a database that will be at path, where no file may exist. It removes what an
// interrupted build has left. At the end, the caller must call Publish or Discard.
func Build(path string) (*Builder, error) {
	switch present, err := exists(path); {
	case err != nil:
		return nil, err
	case present:
		return nil, fmt.Errorf("build %s: %w", path, fs.ErrExist)
	}
	b := &Builder{path: path}
	if err := b.open(true); err != nil {
		return nil, errors.Join(fmt.Errorf("build %s: %w", path, err), b.Discard())
	}
	return b, nil
}

func (b *Builder) tempPath() string { return b.path + buildingSuffix }

func (b *Builder) open(checksums bool) error {
	if err := removeIfExists(b.tempPath()); err != nil {
		return err
	}
	f, err := point.OpenFile(b.tempPath(), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	c, err := openConn(b.tempPath(), builderPragmas)
	if err != nil {
		return errors.Join(err, f.Close())
	}

	b.file = f
	b.paced = fileutil.Paced(f)
	c.db.Buffer()
	b.writeConn, err = createTables(c, checksums)
	b.conn = c
	return err
}

// Add writes one version of a key. unixMilli is the time of its revision, 0 if it is unknown. Rows
// must be added in the order of their IDs. Add returns an error for a row that no store can have
// written. It does not keep r.
func (b *Builder) Add(r *Row, unixMilli int64) error {
	if err := b.accept(r); err != nil {
		return err
	}
	return b.writeError(b.insertOne(r, unixMilli))
}

func (b *Builder) insertOne(r *Row, unixMilli int64) error {
	return b.pace(b.writeConn.insertOne(r, unixMilli))
}

// pace takes the result of a statement. Unless that is an error, it paces the growth of the file. A replay of
// compactions writes the same pages again and again. These stay in the page cache until the commit.
func (b *Builder) pace(err error) error {
	if err != nil || b.conn.db.DatabaseBytesWritten() == 0 {
		return err
	}

	info, err := b.file.Stat()
	if err != nil || info.Size() <= b.unpacedBytes {
		return err
	}
	added := info.Size() - b.size
	b.size = info.Size()
	return b.paced.Wrote(added)
}

func (b *Builder) insertStored(r *storedRow) error { return b.insertOne(&r.Row, r.time) }

// accept returns an error unless r can be the next row.
func (b *Builder) accept(r *Row) error {
	if r.ID <= b.lastID {
		return fmt.Errorf("the row of revision %d.%d comes after the one of %d.%d", r.ID.Rev(), r.ID.Sub(), b.lastID.Rev(), b.lastID.Sub())
	}
	if err := r.Check(); err != nil {
		return err
	}
	b.lastID = r.ID
	return nil
}

// writeError adds the name of the file to err, unless that is nil.
func (b *Builder) writeError(err error) error {
	if err != nil {
		return fmt.Errorf("write to %s: %w", b.tempPath(), err)
	}
	return nil
}

// SetRecord writes a record, and replaces one with the same kind and name.
func (b *Builder) SetRecord(kind, name string, data []byte) error {
	if data == nil {
		data = []byte{} // setRecord would delete it
	}
	return b.writeError(b.setRecord(kind, name, data))
}

// Finish completes the database. rev is its newest revision. floor is its compaction floor: from
// there on the history is complete; -1 if all of it is. There may be more rows below floor than a
// compaction would leave; the store deletes them after it is opened.
//
// The file is synced, and then checked like an image of another member. After Finish, only Rows,
// Publish and Discard may be called.
func (b *Builder) Finish(rev, floor int64) error {
	if err := b.finish(rev, floor); err != nil {
		return fmt.Errorf("build %s: %w", b.path, err)
	}
	return nil
}

func (b *Builder) finish(rev, floor int64) error {
	if newest := max(b.lastID.Rev(), Initial); rev < newest || floor < -1 || floor > rev {
		return fmt.Errorf("revision %d, floor %d, and the newest row is of %d", rev, floor, newest)
	}
	if rev > MaxRevision {
		return fmt.Errorf("revision %d is above the highest allowed start revision, %d", rev, int64(MaxRevision))
	}
	return b.finishAt(context.Background(), position{rev: rev, floor: floor, compacted: -1, hasOwner: true})
}

// finishAt writes a position with the sums of the Builder, syncs the file and checks it.
func (b *Builder) finishAt(ctx context.Context, at position) error {
	if err := b.commitAt(at); err != nil {
		return err
	}
	_, err := Inspect(ctx, b.tempPath(), 0, nil)
	b.finished = err == nil
	return err
}

// commitAt is finishAt without the check.
func (b *Builder) commitAt(at position) error {
	at.rowsSum, at.recordsSum = b.at.rowsSum, b.at.recordsSum
	b.at = at
	if err := b.putPosition(); err != nil {
		return err
	}

	// One pass sends the pages that are only in the page cache. The sync of the commit would queue them all at once.
	info, err := b.file.Stat()
	if err != nil {
		return err
	}
	if err := fileutil.Paced(b.file).Wrote(info.Size()); err != nil {
		return err
	}
	if err := b.conn.exec("COMMIT"); err != nil {
		return err
	}
	return b.close()
}

// Rows calls fn for each row of the finished database, as ReadFile does.
func (b *Builder) Rows(fn func(*Row) error) error { return ReadFile(b.tempPath(), fn) }

// Publish renames the finished database to its path and syncs the folder.
func (b *Builder) Publish() error {
	if !b.finished {
		return fmt.Errorf("build %s: it was not finished", b.path)
	}
	b.finished = false
	if err := point.Rename(b.tempPath(), b.path); err != nil {
		return err
	}
	return syncFolder(b.path)
}

func (b *Builder) close() error {
	if b.conn == nil {
		return nil
	}
	c := b.conn
	b.conn = nil
	return errors.Join(c.close(), b.file.Close())
}

// Discard removes the file of a build that was not published. After Publish it does nothing.
func (b *Builder) Discard() error { return errors.Join(b.close(), removeIfExists(b.tempPath())) }
