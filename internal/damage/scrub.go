package damage

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"limpet/internal/platform"
	"limpet/internal/wait"
)

// The scrub writes nothing, so it cannot remember its last pass, and a board's clock may be wrong. Therefore it makes
// a pass after each start, and measures the rest by timers.
const (
	// firstScrubWithin is the time after a start by which the first pass has begun. It begins in the second half of
	// this time, so that boards which start together do not read together.
	firstScrubWithin = 20 * time.Minute
	scrubInterval    = 7 * 24 * time.Hour
	scrubRetry       = 24 * time.Hour // after a pass that has found damage, or could not read everything

	// bytesPerSecond is a fifth of what a slow card can read.
	bytesPerSecond = 4 << 20
	// pieceBytes is read at once. A write of a client may have to wait for that.
	pieceBytes = 128 << 10
	// dropBytes is how much of a file leaves the page cache at once. The kernel drops only whole folios, and none is
	// larger.
	dropBytes = 32 << 20
)

// Part is a set of files that are checked together.
type Part struct {
	// Files has the paths. They need not exist. The process must hold no POSIX lock on them, since closing any
	// descriptor of a file releases these.
	Files []string
	// Check reads the files in the usual way, and calls History.Found for damage. It returns nil only if the files
	// are whole.
	Check func(context.Context) error
}

// FilesIn returns the paths of the regular files in a folder, without those in its subfolders.
func FilesIn(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // the part's check meets the same error
	for _, e := range entries {
		if e.Type().IsRegular() {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// Scrub finds damage before the data is needed. It reads files from the device, slowly, and has them checked.
type Scrub struct {
	History *History                     // required
	Parts   func(context.Context) []Part // called before each pass
	// Every is for tests: the time before and between all passes, which then make no pauses. 0 means a week.
	Every time.Duration
}

// Run makes a pass soon after it is called, and then one a week. It returns when ctx ends.
func (s *Scrub) Run(ctx context.Context) {
	h := s.History
	next := s.after(firstScrubWithin - rand.N(firstScrubWithin/2))
	for wait.For(ctx.Done(), next) {
		next = s.after(scrubInterval)
		began := time.Now()
		err := s.pass(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			h.log.Warn("the scrub could not verify all files; it reads them again tomorrow", "error", err)
			next = s.after(scrubRetry)
			continue
		}
		h.log.Info("the scrub has read all files from the disk, and found them intact", "took", time.Since(began))
		h.mu.Lock()
		h.summary.LastScrub = time.Now().UTC()
		h.mu.Unlock()
	}
}

func (s *Scrub) after(usual time.Duration) <-chan time.Time {
	return time.After(cmp.Or(s.Every, usual))
}

// pass reads and checks all parts. Earlier findings count as repaired if their file is whole now, or is gone.
func (s *Scrub) pass(ctx context.Context) error {
	h := s.History
	var errs []error
	for _, p := range s.Parts(ctx) {
		earlier := h.Summary().Unrepaired
		for _, path := range p.Files {
			if err := s.reread(ctx, path); err != nil && ctx.Err() == nil {
				// The check meets the same error if the block holds data.
				h.log.Warn("the scrub could not read a file", "error", err)
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := p.Check(ctx); err != nil {
			errs = append(errs, err)
			continue
		}
		h.resolve("the file is intact again", func(f Finding) bool {
			return slices.Contains(p.Files, f.File) && slices.Contains(earlier, f)
		})
	}
	for _, f := range h.Summary().Unrepaired {
		if _, err := os.Lstat(f.File); errors.Is(err, fs.ErrNotExist) {
			h.Repaired(f.File, "the file is no longer needed")
		}
	}
	return errors.Join(errs...)
}

// reread slowly replaces the cached pages of a file by what the device has. So the next reader gets the device's
// bytes, without a burst of reads. Pages that wait to be written stay. It goes on after a block that cannot be read,
// and returns the first error.
func (s *Scrub) reread(ctx context.Context, path string) (first error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	platform.StopReadAhead(f) // the kernel would read ahead in larger pieces
	piece := make([]byte, pieceBytes)
	for at := int64(0); at < info.Size(); at += pieceBytes {
		if at%dropBytes == 0 {
			platform.DropCache(f, at, dropBytes)
		}
		n, err := f.ReadAt(piece, at)
		if err != nil && !errors.Is(err, io.EOF) && first == nil {
			first = err
		}
		if err := s.Pause(ctx, n); err != nil {
			return err
		}
	}
	return first
}

// Pause waits as long as the scrub takes for so many bytes. It returns ctx.Err() when ctx ends.
func (s *Scrub) Pause(ctx context.Context, bytes int) error {
	if s.Every == 0 {
		wait.Sleep(ctx.Done(), time.Duration(bytes)*time.Second/bytesPerSecond)
	}
	return ctx.Err()
}
