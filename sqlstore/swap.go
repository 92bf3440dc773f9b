package sqlstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"limpet/internal/fileutil"
	"limpet/internal/point"
)

// This file has the only way in which another file replaces the database: stage, swap, cleanUpSwap. DESIGN.md says
// why a power cut may interrupt each of them.

const (
	// nextSuffix is added to the database's name for the file that is staged to replace it.
	// Invariant: that file is complete, and a WAL beside it is its own.
	nextSuffix = ".next"
	// asideSuffix is added to the names of SQLite's files beside the database, while the staged file
	// replaces the database.
	asideSuffix = ".aside"
	// copySuffix is added to the name of a file while it is being copied.
	copySuffix = ".part"
	// ReplacedSuffix is added to the name of the database that ReplaceFile has replaced last.
	ReplacedSuffix = ".replaced"
)

// sidecars are the suffixes of the files that SQLite creates beside a database.
var sidecars = []string{"-wal", "-shm", "-journal"}

// unstage removes all that an earlier swap has left.
func unstage(path string) error {
	if err := cleanUpSwap(path); err != nil {
		return err
	}
	for _, suffix := range append([]string{""}, sidecars...) {
		if err := removeIfExists(path + nextSuffix + suffix); err != nil {
			return err
		}
	}
	return syncFolder(path)
}

// stage moves a complete and synced file beside the database at path. A WAL beside its old name is not moved with it.
func stage(path, file string) error {
	if err := unstage(path); err != nil {
		return err
	}
	// SQLite gives its other files the mode of this one.
	if err := os.Chmod(file, 0o600); err != nil {
		return err
	}
	err := point.Rename(file, path+nextSuffix)
	if errors.Is(err, syscall.EXDEV) {
		err = stageCopy(path, file)
	}
	if err != nil {
		return err
	}
	return syncFolder(path)
}

// stageCopy does the same for an image on another file system. If a crash interrupts it,
// cleanUpSwap removes the incomplete copy.
func stageCopy(path, file string) error {
	if err := copyFile(file, path+nextSuffix, path+nextSuffix+copySuffix); err != nil {
		return err
	}
	if err := syncFolder(path); err != nil { // otherwise a power cut could lose both files
		return err
	}
	if err := point.Remove(file); err != nil {
		return err
	}
	return syncFolder(file)
}

// linkOld gives the old database a second name. Its WAL was copied into it before, unless the
// database is too damaged to be opened.
func linkOld(path, suffix string) error {
	replaced := path + suffix
	if err := removeIfExists(replaced); err != nil {
		return err
	}
	if present, err := exists(path); err != nil || !present {
		return err
	}
	if os.Link(path, replaced) == nil {
		return nil
	}
	return copyFile(path, replaced, path+nextSuffix+copySuffix) // the file system has no hard links
}

// moveSidecarsAside renames SQLite's files beside the old database. Open connections continue to
// use them.
func moveSidecarsAside(path string) error {
	for _, suffix := range sidecars {
		if err := renameIfExists(path+suffix, path+suffix+asideSuffix); err != nil {
			return err
		}
	}
	return syncFolder(path)
}

// swap gives the staged file the name of the database. If isSwapped is true, the new database is in place, even if
// err says that the folder could not be synced. Otherwise the old one stays, with its WAL.
func swap(path string) (isSwapped bool, err error) {
	if err = moveSidecarsAside(path); err == nil {
		err = point.Rename(path+nextSuffix, path)
	}
	if err != nil {
		return false, errors.Join(err, cleanUpSwap(path))
	}
	return true, syncFolder(path)
}

// swapClosed completes the swap of a database that is not open. diskWriter.swapOpen does that for an open one.
func swapClosed(path string) error {
	if _, err := swap(path); err != nil {
		return err
	}
	return cleanUpSwap(path)
}

// cleanUpSwap follows a swap, whether that was completed or interrupted. If the new file is still staged, the files
// that were moved aside get their names back; otherwise they are removed. An incomplete copy is removed, too.
func cleanUpSwap(path string) error {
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
			err = removeAfterSync(aside)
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

// removeAfterSync removes a file if it exists, after all earlier changes of its folder are on the disk.
func removeAfterSync(file string) error {
	if present, err := exists(file); !present {
		return err
	}
	if err := syncFolder(file); err != nil {
		return err
	}
	return point.Remove(file)
}

// stageNewFile stages a new copy of the database, which needs about so many bytes. fill must write, commit and check
// it. A file that is still staged is removed first, since it takes the room.
func stageNewFile(path string, bytes int64, checksums bool, fill func(*Builder) error) (err error) {
	if err := unstage(path); err != nil {
		return err
	}
	if err := checkRoomFor("a new copy of the database", path, bytes); err != nil {
		return err
	}
	b := &Builder{path: path}
	defer func() { err = errors.Join(err, b.Discard()) }()
	if err := b.open(checksums); err != nil {
		return err
	}
	if err := fill(b); err != nil {
		return err
	}
	return stage(path, b.tempPath())
}

// checkRoomFor returns an error if a file of so many bytes does not fit beside path. what describes the file.
func checkRoomFor(what, path string, bytes int64) error {
	dir := filepath.Dir(path)
	space, err := fileutil.SpaceOf(dir)
	need := bytes + space.Spare()
	if err != nil || space.Free >= need {
		return nil // a full disk is reported when the file is written
	}
	return fmt.Errorf("the disk of %s has %s free, and %s needs %s: free some space",
		dir, fileutil.SizeText(space.Free), what, fileutil.SizeText(need))
}
