package logdir

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"os"
	"path/filepath"

	"limpet/internal/point"
	"limpet/raftfsm/internal/transport"
	"limpet/sqlstore"
)

// SendImage writes the live database to w, followed by a checksum, since SQLite's pages have none.
// Before that, it calls size with the number of all bytes.
func SendImage(ctx context.Context, store *sqlstore.Store, size func(int64), w io.Writer) error {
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

// imageFile is a file that receives the output of SendImage.
type imageFile struct {
	file        *os.File
	sum         hash.Hash
	newestBytes []byte // the last bytes received, not written yet; at the end, they are the checksum
}

// receiveImage makes a synced file of the output of SendImage, which fill must write. It leaves no file after an error.
func receiveImage(path string, fill func(io.Writer) error) error {
	f, err := point.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	image := &imageFile{file: f, sum: sha256.New()}
	err = fill(image)
	if err == nil && !bytes.Equal(image.newestBytes, image.sum.Sum(nil)) {
		err = transport.ErrImageDamaged
	}
	if err == nil {
		err = point.Sync(f)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, point.Remove(path))
	}
	return nil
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

// removeFiles removes those of the files that exist, in their order. A marker must come before its image: without it,
// the next start ignores the image.
func removeFiles(dir string, names ...string) error {
	for _, name := range names {
		if err := ignoreMissing(point.Remove(filepath.Join(dir, name))); err != nil {
			return err
		}
	}
	return nil
}
