package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"

	"limpet/internal/point"
	"limpet/sqlstore"
)

// pieceCounter counts the calls of Write.
type pieceCounter struct{ atomic.Uint64 }

// Write implements io.Writer.
func (c *pieceCounter) Write(p []byte) (int, error) {
	c.Add(1)
	return len(p), nil
}

// receive implements transport.Config.ReceiveImage. If raft takes the image, manifestSink.Close renames it.
func (m *manifestStore) receive(data io.Reader, install func()) error {
	err := receiveImage(filepath.Join(m.dir, partialImageName), func(w io.Writer) error {
		_, err := io.Copy(io.MultiWriter(&m.received, w), data)
		return err
	})
	if err == nil {
		install()
		_ = removeFiles(m.dir, partialImageName) // else the next image or start does it
	}
	return err
}

// roomForImage returns how much of the memory for keys is free.
func (f *fsm) roomForImage() int64 {
	records, v2Events := f.state.RecordBytes()
	return cmp.Or(f.cfg.KeyBytes, math.MaxInt64) - f.store.Stats().KeyBytes - records - v2Events
}

// removeIncoming removes an image that cannot be used.
func removeIncoming(dir string) error {
	return removeFiles(dir, incomingName, imageName, partialImageName)
}

// AdoptFile completes the replacement of the database at path if a crash has interrupted it, or if
// Rebuild has prepared it. Otherwise it does nothing. It must be called before the database is
// opened.
func AdoptFile(dir, path string, owner uint64) error {
	if err := setOtherHistoryAside(dir, path, owner); err != nil {
		return fmt.Errorf("set aside the data that differs from the cluster's: %w", err)
	}
	_, err := os.Stat(filepath.Join(dir, incomingName))
	if errors.Is(err, os.ErrNotExist) {
		// Without incoming.json, the image was not received completely.
		if err := removeIncoming(dir); err != nil {
			return err
		}
		return finishRebuild(dir, path, owner)
	}
	if err != nil {
		return err
	}
	if err := removeRebuild(dir); err != nil { // raft has sent a newer database since
		return err
	}
	err = sqlstore.AdoptFile(path, filepath.Join(dir, imageName), owner)
	if errors.Is(err, sqlstore.ErrImageRefused) {
		return removeIncoming(dir) // the old database is complete, and the leader will send another image
	}
	if err != nil {
		return fmt.Errorf("adopt the image from the leader: %w", err)
	}
	return nil
}

// finishAdoption removes the old log and writes the manifest after the database was replaced. It
// may be repeated. If no database was replaced, it does nothing.
func (m *manifestStore) finishAdoption() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	incoming := filepath.Join(m.dir, incomingName)
	man, err := readManifest(incoming)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := m.logs.Clear(); err != nil {
		return fmt.Errorf("remove the log after the database was replaced: %w", err)
	}
	if err := m.logs.NoteConfiguration(man.configuration()); err != nil {
		return err
	}
	man.Image = m.store.Applied()
	if err := m.setManifest(man); err != nil {
		return err
	}
	return point.Remove(incoming)
}
