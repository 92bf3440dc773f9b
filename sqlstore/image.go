package sqlstore

import (
	"context"
	"errors"
	"io"
	"time"

	"limpet/internal/point"
)

// ErrStalled means that the reader of an image has stopped reading.
var ErrStalled = errors.New("sqlstore: the reader of the database snapshot has stalled")

const (
	// imagePiecesAhead pieces of imagePieceBytes are read ahead. Handing each page on would cost more than reading it.
	imagePiecesAhead, imagePieceBytes = 2, 128 << 10
	// imageStallTimeout is how long an image waits for its reader. While an image is read, SQLite's
	// WAL cannot start again from the beginning, and grows with each write.
	imageStallTimeout = time.Minute
)

// Image writes the whole database, as it is when the call begins, to w as one SQLite file. It has
// everything that is published. Before the first byte, Image calls size with the exact size, which
// is a multiple of 512. If w needs over a minute for 128 KiB while there are more pages to read,
// Image returns ErrStalled.
//
// The database is checked meanwhile. If Image returns an error, such as a Damage, what w has got must
// not be used, even if it has the full size.
func (s *Store) Image(ctx context.Context, size func(bytes int64) error, w io.Writer) error {
	return s.image(ctx, checkTo(withValues), true, size, w)
}

// InspectedImage is Image, and also does what Inspect would do with the result. It leaves Versions and Bytes at 0.
// record runs on another goroutine, and must not be relied on after an error.
func (s *Store) InspectedImage(
	ctx context.Context, size func(bytes int64) error, w io.Writer, record func(kind, name string, data []byte) error,
) (*FileSummary, error) {
	p := new(FileSummary)
	check := func(ctx context.Context, c *conn, at position) error {
		p.Rev, p.Floor, p.Applied, p.Owner = at.rev, at.floor, at.applied, at.owner
		if err := checkEverything(ctx, c, at, withValues); err != nil {
			return err
		}
		return scanAllRecords(c, at, record)
	}
	if err := s.image(ctx, check, true, size, w); err != nil {
		return nil, err
	}
	return p, nil
}

// imageCheck checks the state that an image has, through a connection of its own.
type imageCheck func(ctx context.Context, c *conn, at position) error

func checkTo(d depth) imageCheck {
	return func(ctx context.Context, c *conn, at position) error { return checkEverything(ctx, c, at, d) }
}

// ImageForMember is Image, except that it also has the rows whose values no source has. They are marked as lost there,
// too. Otherwise one such value could keep a cluster from its quorum, which it needs to overwrite the key.
// If the database cannot be written, the image has what is durable; the member gets the rest from the log.
func (s *Store) ImageForMember(ctx context.Context, size func(bytes int64) error, w io.Writer) error {
	if err := s.PrepareImage(ctx, false); err != nil {
		return err
	}
	if s.repairs.hasLost() {
		return s.image(ctx, checkTo(withKeptValues), false, size, w)
	}
	return s.image(ctx, checkTo(withValues), false, size, w)
}

// PrepareImage asks the sources once more for lost values, since an image may replace the last good copy. With
// mustCheck, it reads the whole database in any case, and returns new damage.
func (s *Store) PrepareImage(ctx context.Context, mustCheck bool) (err error) {
	s.mem.mu.RLock()
	hasAdoptedLost := s.mem.index.hasLostValues
	s.mem.mu.RUnlock()
	if hasAdoptedLost || s.repairs.hasLost() {
		_, err = s.mend(ctx, true)
	} else if mustCheck {
		err = s.Check(ctx)
	}
	return err
}

// UncheckedImage is ImageForMember for a member that checks the image, as Adopt does. It only reads the file once, from
// beginning to end. Call PrepareImage before.
func (s *Store) UncheckedImage(ctx context.Context, size func(bytes int64) error, w io.Writer) error {
	return s.image(ctx, nil, false, size, w)
}

func (s *Store) image(
	ctx context.Context, check imageCheck, mustFlush bool, size func(bytes int64) error, w io.Writer,
) error {
	began := time.Now()
	var (
		c, checker *conn
		at         position
	)
	err := s.diskWriter.do(ctx, func() (err error) {
		if err := s.diskWriter.flush(); err != nil && mustFlush {
			return err
		}
		if c, at, err = s.diskWriter.openSnapshot(); err != nil || check == nil {
			return err
		}
		if checker, _, err = s.diskWriter.openSnapshot(); err != nil {
			return errors.Join(err, c.close())
		}
		return nil
	})
	if err != nil {
		return s.repairs.noteDamage(err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	checked := make(chan error, 1)
	// Owner: this call; ends with the check, or with cancel.
	go func() {
		defer close(checked)
		if check == nil {
			return
		}
		point.Step(s.cfg.Path, "check the database")
		err := s.repairs.noteDamage(errors.Join(check(ctx, checker, at), checker.close()))
		if errors.Is(err, ErrUnreadable) {
			cancel(err)
		}
		checked <- err
	}()
	n, err := c.int64("PRAGMA page_count")
	if err != nil {
		return errors.Join(err, c.close())
	}
	bytes := n * c.pageSize
	pages := make(chan []byte, imagePiecesAhead)
	result := make(chan error, 1)
	// Owner: this call; ends with the last page, the stall timeout, or cancel.
	// It has the read transaction, since the calling goroutine may block in w.Write.
	go func() {
		result <- s.repairs.noteDamage(readPages(ctx, c, pages))
		close(pages)
	}()
	if err := size(bytes); err != nil {
		return err
	}
	err = writePages(ctx, pages, result, w)
	if err == nil {
		err = <-checked
	}
	if cause := context.Cause(ctx); errors.Is(cause, ErrUnreadable) {
		return cause
	}
	if err == nil && s.cfg.Observe.Image != nil {
		s.cfg.Observe.Image(time.Since(began))
	}
	return err
}

// writePages writes pages to w, and returns the result of readPages after the last one.
func writePages(ctx context.Context, pages <-chan []byte, result <-chan error, w io.Writer) error {
	for p := range pages {
		// readPages may already have ended, if the database is small; so check ctx here, too.
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, err := w.Write(p); err != nil {
			return err
		}
	}
	return <-result
}

// readPages sends all pages in c's transaction to pages, and closes c. A piece is valid until the next one is received.
func readPages(ctx context.Context, c *conn, pages chan<- []byte) (err error) {
	defer func() { err = errors.Join(err, c.close()) }()
	var pieces [imagePiecesAhead + 2][]byte // one is being filled, and one written
	next := 0
	send := func() error {
		select {
		case pages <- pieces[next]:
			next = (next + 1) % len(pieces)
			pieces[next] = pieces[next][:0]
			return nil
		case <-time.After(imageStallTimeout):
			return ErrStalled
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	err = c.scan(ctx, "SELECT data FROM sqlite_dbpage ORDER BY pgno", func(row []column) error {
		if len(pieces[next]) >= imagePieceBytes {
			if err := send(); err != nil {
				return err
			}
		}
		pieces[next] = append(pieces[next], row[0].Bytes...)
		return nil
	})
	if err != nil {
		return err
	}
	return send()
}
