package sqlstore

import (
	"errors"
	"io/fs"

	"limpet/internal/point"
)

// createIfMissing builds an empty database under another name, and renames it. That takes two syncs, where initSchema
// takes eleven in place. rewriteWAL then syncs the name.
func createIfMissing(path string) (err error) {
	// SQLite would apply the WAL of a removed database to the new one. Beside an empty file, it deletes that WAL.
	if _, err := firstExisting(path, path+"-wal", path+"-journal"); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	b, err := Build(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Discard()) }()

	if err := b.putPosition(); err != nil {
		return err
	}
	if err := b.conn.exec("COMMIT; PRAGMA journal_mode = WAL"); err != nil {
		return err
	}
	if err := b.close(); err != nil {
		return err
	}
	return point.Rename(b.tempPath(), path)
}
