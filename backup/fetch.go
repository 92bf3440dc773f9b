package backup

import (
	"context"
	"errors"

	"limpet/internal/fileutil"
)

// Fetched is a copy of a snapshot from a Place. limpet chooses the name of its file, not the Place.
type Fetched struct{ file *part }

// Path returns the path of the file.
func (f *Fetched) Path() string { return f.file.Name() }

// Open does the same as the function Open. Errors call the snapshot title.
func (f *Fetched) Open(ctx context.Context, title, spool string, progress Progress) (*Contents, *Database, error) {
	return Opening{Title: title, Spool: spool, Progress: progress}.Open(ctx, f.Path())
}

// Drop removes the file.
func (f *Fetched) Drop() error { return f.file.remove() }

// FetchTo copies a snapshot into a file in the folder spool, if the disk has room for it. On error it leaves
// no file there. If there is no such snapshot, the error is ErrNoSnapshot.
func FetchTo(ctx context.Context, p Place, name, spool string, progress Progress) (*Fetched, error) {
	f, err := newPart(spool)
	if err != nil {
		return nil, err
	}
	w := &fileutil.ProgressWriter{W: f, Report: progress}
	size := func(n int64) error {
		w.Total = n
		return checkSpace(spool, n)
	}
	if err := p.Fetch(ctx, name, size, w); err != nil {
		return nil, errors.Join(err, f.remove())
	}
	return &Fetched{f}, nil
}
