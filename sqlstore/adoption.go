package sqlstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"limpet/internal/point"
)

const (
	// nextSuffix is added to the database's name for an image that the store has taken over.
	// Invariant: only an image on its way to become the database has this name, and the WAL beside
	// it is its own.
	nextSuffix = ".next"
	// asideSuffix is added to the names of SQLite's files beside the database, while the image
	// replaces the database.
	asideSuffix = ".aside"
	// copySuffix is added to the name of a file while it is being copied.
	copySuffix = ".part"
	// ReplacedSuffix is added to the name of the database that ReplaceFile has replaced last.
	ReplacedSuffix = ".replaced"
)

// sidecars are the suffixes of the files that SQLite creates beside a database.
var sidecars = []string{"-wal", "-shm", "-journal"}

// adoption replaces the database at path by an image. The table has the steps in their order, and
// which files there are after each one. Each step is synced before the next begins. A crash may
// interrupt any of them.
//
//	                    path     path-wal   path.next  image
//	                    old      old's      –          complete
//	stage               old      old's      the image  –
//	setOwner            old      old's      our own    –
//	moveSidecarsAside   old      – (aside)  our own    –
//	install             our own  –          –          –
//	cleanUp             our own  its own    –          –
//
// Invariant: a WAL beside path belongs to the database at path. A WAL that was moved aside belongs
// to the database at path as long as path.next exists; after that it is of no use, and
// cleanUpAdoption removes it.
type adoption struct {
	path, image string
	owner       uint64
	keepOld     bool  // accept an older image, and keep the old database with ReplacedSuffix
	room        int64 // memory for the key index of the image, as for checkImage
}

func (a adoption) nextPath() string { return a.path + nextSuffix }

// findImage returns where the image is: received if it still has its own name, staged if it is at
// nextPath. Both can be true, if a newer image has been received since.
func (a adoption) findImage() (received, staged bool, err error) {
	if received, err = exists(a.image); err != nil {
		return false, false, err
	}
	staged, err = exists(a.nextPath())
	return received, staged, err
}

// stage moves the image to nextPath, from where SQLite's files of an earlier image are removed
// before. A WAL beside the old name of the image is not moved with it.
func (a adoption) stage() error {
	for _, suffix := range sidecars {
		if err := removeIfExists(a.nextPath() + suffix); err != nil {
			return err
		}
	}
	// SQLite gives its other files the mode of this one.
	if err := os.Chmod(a.image, 0o600); err != nil {
		return err
	}
	err := point.Rename(a.image, a.nextPath())
	if errors.Is(err, syscall.EXDEV) {
		err = a.copyImage()
	}
	if err != nil {
		return err
	}
	return syncFolder(a.path)
}

// copyImage does the same for an image on another file system. If a crash interrupts it,
// cleanUpAdoption removes the incomplete copy.
func (a adoption) copyImage() error {
	if err := copyFile(a.image, a.nextPath(), a.nextPath()+copySuffix); err != nil {
		return err
	}
	if err := syncFolder(a.path); err != nil { // otherwise a power cut could lose both files
		return err
	}
	if err := point.Remove(a.image); err != nil {
		return err
	}
	return syncFolder(a.image)
}

// setOwner writes the new owner into the image, and leaves all its content in one synced file.
func (a adoption) setOwner() error {
	c, err := openConn(a.nextPath(), []string{"synchronous = FULL", "busy_timeout = 1000"})
	if err != nil {
		return err
	}
	if err := errors.Join(a.writeOwner(c), c.close()); err != nil {
		return err
	}
	return syncFile(a.nextPath())
}

// writeOwner writes the owner and copies the WAL into the file.
func (a adoption) writeOwner(c *conn) error {
	if err := a.putOwner(c); err != nil {
		return err
	}
	return emptyWAL(c)
}

// putOwner writes the owner into SQLite's WAL.
func (a adoption) putOwner(c *conn) error {
	if err := c.checkSchema(); err != nil {
		return refusedError(a.nextPath(), err)
	}
	w, err := newWriteConn(c)
	if err != nil {
		return refusedError(a.nextPath(), err)
	}
	return w.transaction(func() error {
		w.at.owner, w.at.hasOwner = a.owner, true
		return nil
	})
}

// moveSidecarsAside renames SQLite's files beside the old database. Open connections continue to
// use them.
func (a adoption) moveSidecarsAside() error {
	for _, suffix := range sidecars {
		if err := renameIfExists(a.path+suffix, a.path+suffix+asideSuffix); err != nil {
			return err
		}
	}
	return syncFolder(a.path)
}

// linkOld gives the old database a second name. Its WAL was copied into it before, unless the
// database is too damaged to be opened.
func (a adoption) linkOld(suffix string) error {
	replaced := a.path + suffix
	if err := removeIfExists(replaced); err != nil {
		return err
	}
	if present, err := exists(a.path); err != nil || !present {
		return err
	}
	if os.Link(a.path, replaced) == nil {
		return nil
	}
	return copyFile(a.path, replaced, a.nextPath()+copySuffix) // the file system has no hard links
}

// install renames the image to path. If installed is true, the new database is in place, even if
// err says that the folder could not be synced.
func (a adoption) install() (installed bool, err error) {
	if err := point.Rename(a.nextPath(), a.path); err != nil {
		return false, err
	}
	return true, syncFolder(a.path)
}

// cleanUp removes what is left of the old database.
func (a adoption) cleanUp() error { return cleanUpAdoption(a.path) }

// cleanUpAdoption removes or restores the files that an adoption has left beside path, whether it
// was completed or interrupted. If the image is still at path.next, the files that were moved aside
// get their names back; otherwise they are removed. An incomplete copy is removed, too.
func cleanUpAdoption(path string) error {
	if err := removeIfExists(path + nextSuffix + copySuffix); err != nil {
		return err
	}
	staged, err := exists(path + nextSuffix)
	if err != nil {
		return err
	}
	for _, suffix := range sidecars {
		aside := path + suffix + asideSuffix
		if staged {
			err = renameIfExists(aside, path+suffix)
		} else {
			err = removeIfExists(aside)
		}
		if err != nil {
			return err
		}
	}
	if staged {
		return syncFolder(path)
	}
	return nil
}

// replace does all steps for a database that is not open.
func (a adoption) replace() error {
	if err := cleanUpAdoption(a.path); err != nil {
		return err
	}
	if done, err := a.isDone(); done || err != nil {
		return err
	}
	if err := rewriteWAL(a.path); err != nil && !errors.Is(err, ErrUnreadable) { // the image replaces that WAL
		return err
	}
	ours := filePosition(a.path)
	if a.keepOld {
		ours = emptyPosition
	}
	if _, _, err := a.prepare(ours); err != nil {
		return err
	}
	if err := a.moveSidecarsAside(); err != nil {
		return err
	}
	if a.keepOld {
		if err := a.linkOld(ReplacedSuffix); err != nil {
			return err
		}
	}
	if _, err := a.install(); err != nil {
		return err
	}
	return a.cleanUp()
}

// isDone reports whether the image has already become the database at path.
func (a adoption) isDone() (bool, error) {
	received, staged, err := a.findImage()
	if received || staged || err != nil {
		return false, err
	}
	present, err := exists(a.path)
	if err == nil && !present {
		err = fmt.Errorf("neither an image nor %s: %w", a.path, fs.ErrNotExist)
	}
	return present, err
}

// prepare does all steps that do not change the database at path: it checks the image, renames it
// and sets its owner. It returns the key index of the image. If a crash has interrupted an earlier
// call, the image may have a WAL. Then the owner is set first, which copies the WAL into the file,
// and the file is checked after that.
func (a adoption) prepare(ours position) (*keyIndex, position, error) {
	if err := cleanUpAdoption(a.path); err != nil {
		return nil, position{}, err
	}
	received, staged, err := a.findImage()
	switch {
	case err != nil:
		return nil, position{}, err
	case received:
		index, at, err := checkImage(a.image, ours, a.room)
		if err != nil {
			return nil, at, err
		}
		if err := a.stage(); err != nil {
			return nil, at, err
		}
		return index, at, a.setOwner()
	case staged:
		if err := a.setOwner(); err != nil {
			return nil, position{}, err
		}
		return checkImage(a.nextPath(), ours, a.room)
	}
	return nil, position{}, fs.ErrNotExist
}
