package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"limpet/internal/damage"
)

// unfinishedSuffix ends the name of the directory into which Empty is moving files.
const unfinishedSuffix = "unfinished"

// Empty moves the files of a stopped member into a new directory among its snapshots, and returns that. Its name begins
// with prefix. That place is on the same disk, and both an import and an uninstallation leave it alone.
//
// The identity moves first, and the database last. So after a crash, no member starts on a part of the files, and
// another call moves the rest into the same directory.
func Empty(path, prefix string) (aside string, err error) {
	d := &Dir{path: path}
	if d.lock, err = lockDir(path); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.giveToService(), d.Close()) }()
	prefix = filepath.Join(path, SnapshotsFolder, prefix)
	unfinished := prefix + unfinishedSuffix
	if isPresent(d.File(identityFile)) { // so an earlier call was for another member, or has moved no data
		if err := move(unfinished, prefix+NewID()); err != nil {
			return "", err
		}
	}
	if err := os.MkdirAll(unfinished, 0o700); err != nil {
		return "", err
	}
	if err := syncFolders(unfinished, d.File(SnapshotsFolder), path); err != nil {
		return "", err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return "", err
	}
	names := []string{identityFile + damage.CopySuffix, identityFile}
	for _, e := range entries {
		if !IsStray(e) && !slices.Contains([]string{SnapshotsFolder, "lost+found", lockFile, DatabaseFile}, e.Name()) {
			names = append(names, e.Name())
		}
	}
	for _, name := range append(names, DatabaseFile) {
		if err := move(d.File(name), filepath.Join(unfinished, name)); err != nil {
			return "", err
		}
	}
	aside = prefix + NewID()
	return aside, move(unfinished, aside)
}
