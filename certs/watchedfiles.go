package certs

import (
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"limpet/internal/wait"
)

// watchedFiles has the content of some files, and reads them again when they change. Invariant: it always has
// a value, from the last time that all files could be read. All methods may be called concurrently.
type watchedFiles[T any] struct {
	files   []string
	read    func() (T, error)
	log     *slog.Logger
	current atomic.Pointer[fileContent[T]]

	refreshing wait.Detached
}

// fileContent is the result of reading the files once.
type fileContent[T any] struct {
	value T
	infos []os.FileInfo // state of the files before they were read
	err   error         // if set, value is from an earlier read
}

// watchFiles reads the files for the first time.
func watchFiles[T any](log *slog.Logger, read func() (T, error), files ...string) (*watchedFiles[T], error) {
	w := &watchedFiles[T]{files: files, read: read, log: log}
	first := &fileContent[T]{infos: w.stat()}
	if first.value, first.err = read(); first.err != nil {
		return nil, first.err
	}
	w.current.Store(first)
	return w, nil
}

// get returns the current content, or the last known one if the disk stalls.
func (w *watchedFiles[T]) get() T {
	w.refreshing.Run(w.refresh)
	return w.current.Load().value
}

// refresh reads the files if they have changed. The check takes microseconds.
func (w *watchedFiles[T]) refresh() {
	was := w.current.Load()
	// After an error, every call reads the files again, since files are often replaced one after the other.
	if was.err != nil || !slices.EqualFunc(was.infos, w.stat(), isUnchanged) {
		_ = w.reread() // it logs the error
	}
}

// reread reads the files even if they have not changed. If that fails, it returns the error and keeps the old
// content. It does nothing on nil.
func (w *watchedFiles[T]) reread() error {
	if w == nil {
		return nil
	}
	was := w.current.Load()
	now := &fileContent[T]{infos: w.stat()}
	if now.value, now.err = w.read(); now.err != nil {
		now.value = was.value
	}
	if w.current.CompareAndSwap(was, now) {
		w.logChange(was.err, now.err)
	}
	return now.err
}

// logChange logs new content, and an error when it first occurs. was and now are the errors of the last two
// reads.
func (w *watchedFiles[T]) logChange(was, now error) {
	switch files := strings.Join(w.files, ", "); {
	case now == nil:
		w.log.Info("read changed TLS files", "files", files)
	case was == nil || was.Error() != now.Error():
		w.log.Warn("changed TLS files cannot be read; limpet keeps using the previous files",
			"files", files, "error", now)
	}
}

// stat returns the state of the files; nil for a missing one.
func (w *watchedFiles[T]) stat() []os.FileInfo {
	out := make([]os.FileInfo, len(w.files))
	for i, f := range w.files {
		if info, err := os.Stat(f); err == nil {
			out[i] = info
		}
	}
	return out
}

// isUnchanged reports whether a file was neither replaced nor written to.
func isUnchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}
