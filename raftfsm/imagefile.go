package raftfsm

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"os"

	"limpet/internal/point"
	"limpet/raftfsm/internal/transport"
	"limpet/sqlstore"
)

// sendImage writes the live database to w, followed by a checksum, since SQLite's pages have none.
// Before that, it calls size with the number of all bytes.
func sendImage(ctx context.Context, store *sqlstore.Store, size func(int64), w io.Writer) error {
	sum := sha256.New()
	withSum := func(n int64) error {
		size(n + sha256.Size)
		return nil
	}
	err := store.ImageForMember(ctx, withSum, io.MultiWriter(w, sum))
	if err == nil {
		_, err = w.Write(sum.Sum(nil))
	}
	return err
}

// imageFile is a file that receives the output of sendImage.
type imageFile struct {
	file        *os.File
	sum         hash.Hash
	newestBytes []byte // the last bytes received, not written yet; at the end, they are the checksum
}

func createImage(path string) (*imageFile, error) {
	f, err := point.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	return &imageFile{file: f, sum: sha256.New()}, nil
}

// Write implements io.Writer.
func (i *imageFile) Write(p []byte) (int, error) {
	i.newestBytes = append(i.newestBytes, p...)
	if ripe := len(i.newestBytes) - sha256.Size; ripe > 0 {
		i.sum.Write(i.newestBytes[:ripe])
		if _, err := point.Write(i.file, i.newestBytes[:ripe]); err != nil {
			return 0, err
		}
		i.newestBytes = append(i.newestBytes[:0], i.newestBytes[ripe:]...)
	}
	return len(p), nil
}

// finish checks the checksum, syncs the file and renames it to path. It does not sync the folder.
// If the image is damaged, finish removes it.
func (i *imageFile) finish(path string) error {
	if !bytes.Equal(i.newestBytes, i.sum.Sum(nil)) {
		return errors.Join(transport.ErrImageDamaged, i.remove())
	}
	if err := errors.Join(point.Sync(i.file), i.file.Close()); err != nil {
		return errors.Join(err, point.Remove(i.file.Name()))
	}
	return point.Rename(i.file.Name(), path)
}

// remove closes and removes the file.
func (i *imageFile) remove() error { return errors.Join(i.file.Close(), point.Remove(i.file.Name())) }
