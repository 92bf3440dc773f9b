package sqlstore

import "errors"

// ErrWALIndex was the cause of a Damage of SQLite's -shm file.
//
// Deprecated: The store keeps that index in memory, and no longer returns this error.
var ErrWALIndex = errors.New("the disk cannot read the index of its WAL")

// Changes is the former name of ChangesOptions.
//
// Deprecated: Use ChangesOptions.
type Changes = ChangesOptions

// Picture is the former name of FileSummary.
//
// Deprecated: Use FileSummary.
type Picture = FileSummary

// From is the former name of FirstChange.
//
// Deprecated: Use FirstChange.
func (s *Store) From(rev int64) (Moment, error) { return s.FirstChange(rev) }

// Forget is the former name of MarkCompacted.
//
// Deprecated: Use MarkCompacted.
func (w *Writer) Forget() { w.MarkCompacted() }
