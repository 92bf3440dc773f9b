package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// stagingFolder is a folder whose files are not published yet.
type stagingFolder string

// newStagingFolder creates an empty folder. It removes what an interrupted run has left there.
func newStagingFolder(dir string) (stagingFolder, error) {
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	return stagingFolder(dir), os.MkdirAll(dir, 0o755)
}

func (f stagingFolder) path(name string) string { return filepath.Join(string(f), name) }

func (f stagingFolder) discard() { _ = os.RemoveAll(string(f)) }

// finish writes the hashes of all files, sets the files' times to modTime and syncs them to the disk.
func (f stagingFolder) finish(modTime time.Time) error {
	entries, err := os.ReadDir(string(f)) // sorted
	if err != nil {
		return err
	}
	var sums bytes.Buffer
	for _, e := range entries {
		data, err := os.ReadFile(f.path(e.Name()))
		if err != nil {
			return err
		}
		line := fmt.Sprintf("%x  %s\n", sha256.Sum256(data), e.Name())
		sums.WriteString(line)
		if strings.Contains(e.Name(), "-linux-") && filepath.Ext(e.Name()) == "" {
			if err := os.WriteFile(f.path(e.Name()+".sha256"), []byte(line), 0o644); err != nil {
				return err
			}
		}
	}
	if err := os.WriteFile(f.path("sha256sums.txt"), sums.Bytes(), 0o644); err != nil {
		return err
	}
	if entries, err = os.ReadDir(string(f)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Chtimes(f.path(e.Name()), modTime, modTime); err != nil {
			return err
		}
		if err := syncFile(f.path(e.Name())); err != nil {
			return err
		}
	}
	return syncFile(string(f))
}

// publish renames the folder to its final name. If that name exists, publish first moves the old folder away
// and then deletes it, so that readers never see a mixture of both.
func (f stagingFolder) publish(to string) error {
	old := string(f) + ".old"
	if err := os.RemoveAll(old); err != nil {
		return err
	}
	if err := os.Rename(to, old); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.Rename(string(f), to); err != nil {
		_ = os.Rename(old, to)
		return err
	}
	if err := syncFile(filepath.Dir(to)); err != nil {
		return err
	}
	return os.RemoveAll(old)
}

// replaceFile writes a file atomically: readers see either the old content or the new.
func replaceFile(path string, text []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	tmp := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new")
	if err := os.WriteFile(tmp, text, mode); err != nil {
		return err
	}
	if err := syncFile(tmp); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return syncFile(filepath.Dir(path))
}

// syncFile syncs a file, or the entries of a folder, to the disk.
func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
