package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"

	"limpet/raftfsm/internal/entry"
)

// segmentBytes is the size of a log segment. It is small, so that trimming soon frees space, but
// large enough that new segments are rare.
const segmentBytes = 4 << 20

// sampleBytes is how many bytes of the log lie between two samples.
const sampleBytes = 256 << 10

// writeTimesKept is the number of writes whose durations are remembered.
const writeTimesKept = 128

// maxKeepFactor bounds the log that is kept for a member that was sent a database, as a multiple of
// keepBytes. If the log grows beyond that, the member needs another database.
const maxKeepFactor = 16

// logStore is raft-wal with three additions: it knows the size of the log in bytes, which the bound
// needs; it calls functions before and after each write; and it measures the writes.
type logStore struct {
	*wal.WAL
	vfs    *walFS
	filer  *segmentFiler
	meta   *metaStore
	recent recentEntries // for logView
	// A power cut could still remove the end of the log that was read at the start.
	unsynced      atomic.Bool
	keepBytes     int64             // bytes that stay after a trim, for members that are behind
	beforeStoring func([]*raft.Log) // called with entries before they are written; may be nil
	beforeWrite   func() error      // see Config; may be nil
	afterStoring  func(took time.Duration)
	onBroken      func(error)
	observe       func(took time.Duration, bytes int)
	// Returns the index above which a member needs the log; may be nil.
	neededAbove func() (index uint64, ok bool)
	writeStart  atomic.Int64 // start of the current write in Unix nanoseconds; 0 if there is none

	bytesWritten atomic.Int64 // bytes of all entries ever written; the samples refer to it
	bytesAtTrim  atomic.Int64 // bytesWritten at the first entry that the newest trim has left

	writeTimes [writeTimesKept]atomic.Int64 // durations of the newest writes in nanoseconds
	writeCount atomic.Uint64                // number of all writes

	mu      sync.Mutex // guards samples
	samples []sample   // sorted
}

// sample says that bytesWritten was bytes after entry index was written.
type sample struct {
	index uint64
	bytes int64
}

// openLogStore opens the log in dir. It returns an error unless all of the log is on disk.
func openLogStore(dir string, keep int64) (*logStore, error) {
	l, err := openUnsynced(dir, keep)
	if err == nil && l.unsynced.Load() {
		return nil, errors.Join(l.meta.unsynced, l.Close())
	}
	return l, err
}

// openUnsynced opens the log in dir. While unsynced is set, the member must not confirm any entry
// of the log to other members.
func openUnsynced(dir string, keep int64) (*logStore, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := checkMetaFile(dir); err != nil {
		return nil, err
	}
	vfs := newWALFS(dir, segmentBytes)
	meta, filer := &metaStore{vfs: vfs}, newSegmentFiler(dir, vfs)
	w, err := wal.Open(dir, wal.WithSegmentSize(segmentBytes), wal.WithSegmentFiler(filer), wal.WithMetaStore(meta))
	if err != nil {
		vfs.close()
		return nil, fmt.Errorf("open the log in %s: %w", dir, err)
	}
	l := &logStore{WAL: w, vfs: vfs, filer: filer, meta: meta, keepBytes: keep}
	l.unsynced.Store(meta.unsynced != nil)
	first, err := w.FirstIndex()
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if first > 0 {
		l.sampleSegments(dir, first)
	}
	return l, nil
}

// checkMetaFile returns an error if there are segments, but not the file that lists them. raft-wal
// would delete the segments.
func checkMetaFile(dir string) error {
	files, _ := filepath.Glob(filepath.Join(dir, "*.wal")) // Glob fails only if the pattern is wrong
	info, err := os.Stat(filepath.Join(dir, metadb.FileName))
	switch {
	case err == nil && info.Size() == 0, errors.Is(err, os.ErrNotExist) && len(files) > 0:
		return fmt.Errorf("the raft log in %s has %d segments, but %s is missing or empty: it was removed or is damaged; restore the folder", dir, len(files), metadb.FileName)
	case errors.Is(err, os.ErrNotExist):
		return nil
	}
	return err
}

// sampleSegments creates the samples after a start. A segment's file name has the index of its
// first entry, and its size bounds the bytes.
func (l *logStore) sampleSegments(dir string, first uint64) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.wal")) // Glob fails only if the pattern is wrong
	slices.Sort(files)
	for i, f := range files {
		var base, id uint64
		if n, _ := fmt.Sscanf(filepath.Base(f), "%020d-%016x.wal", &base, &id); n == 2 {
			l.samples = append(l.samples, sample{max(base, first), int64(i) * segmentBytes})
		}
	}
	l.bytesWritten.Store(int64(len(files)) * segmentBytes)
}

// checkReadable returns an error if this program does not know the format of an entry above
// applied, or of the newest entry with commands. A newer limpet has written it; this program could
// not apply it, and must not change the member's data.
func (l *logStore) checkReadable(applied uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	e, seen := new(raft.Log), false
	for index := last; index >= first && (index > applied || !seen); index-- {
		if err := l.GetLog(index, e); err != nil {
			return fmt.Errorf("read index %d of the log: %w", index, err)
		}
		if e.Type != raft.LogCommand {
			continue
		}
		seen = true
		if err := entry.CheckFormat(e.Data); err != nil {
			return fmt.Errorf("index %d: %w", index, err)
		}
	}
	return nil
}

// Close closes the log. It must not be used any more.
func (l *logStore) Close() error {
	err := l.WAL.Close()
	l.vfs.close()
	return err
}

// StoreLogs implements raft.LogStore.
func (l *logStore) StoreLogs(logs []*raft.Log) error {
	for _, e := range logs {
		if e.Type != raft.LogCommand {
			continue
		}
		if err := entry.VerifySum(e.Data); err != nil { // a damaged entry must reach neither the log nor other members
			err = fmt.Errorf("index %d: %w", e.Index, err)
			if errors.Is(err, entry.ErrNewerFormat) && l.onBroken != nil {
				l.onBroken(err)
			}
			return err
		}
	}
	if l.beforeStoring != nil {
		l.beforeStoring(logs)
	}
	began := time.Now()
	l.writeStart.Store(began.UnixNano())
	err := l.write(logs)
	l.writeStart.Store(0)
	if err != nil {
		l.recent.clear()
		return l.reportBroken(err)
	}
	l.recent.add(logs)
	took := time.Since(began)
	l.writeTimes[l.writeCount.Add(1)%writeTimesKept].Store(int64(took))
	bytes := 0
	for _, e := range logs {
		bytes += len(e.Data) + 64
	}
	total := l.bytesWritten.Add(int64(bytes))
	l.mu.Lock()
	if n := len(l.samples); n == 0 || total-l.samples[n-1].bytes >= sampleBytes {
		l.samples = append(l.samples, sample{logs[len(logs)-1].Index, total})
	}
	l.mu.Unlock()
	if l.observe != nil {
		l.observe(took, bytes)
	}
	if l.afterStoring != nil {
		l.afterStoring(took)
	}
	return nil
}

// write appends entries to the log, and syncs them.
func (l *logStore) write(logs []*raft.Log) error {
	if l.beforeWrite != nil {
		if err := l.beforeWrite(); err != nil {
			return err
		}
	}
	err := l.WAL.StoreLogs(logs)
	if errors.Is(err, wal.ErrSealed) && l.finishRotation() == nil {
		err = l.WAL.StoreLogs(logs) // waits until the next segment exists
	}
	return err
}

// reportBroken returns err. If nothing can be written before the next start, it also calls
// onBroken. This happens if a segment could not be sealed, or the next one not created, for example
// on a full disk. The next start completes that.
func (l *logStore) reportBroken(err error) error {
	if l.onBroken != nil && (errors.Is(err, wal.ErrSealed) || errors.Is(err, errNotSealed)) {
		l.onBroken(fmt.Errorf("the raft log cannot be written until the member is restarted with free disk space: %w", err))
	}
	return err
}

// finishRotation makes raft-wal begin the next segment after a sealed one. That is missing if it
// could not be created, or if a crash came after the file was sealed. raft-wal 0.4 creates it only
// after an append, and refuses appends to a sealed segment. So it gets an append that writes
// nothing.
func (l *logStore) finishRotation() error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	l.filer.skipAppends = true
	defer func() { l.filer.skipAppends = false }()
	return l.WAL.StoreLog(&raft.Log{Index: last + 1})
}

// SetUint64 implements raft.StableStore. raft sets its term at each start, even if it has not
// changed, and panics if that fails. So a value that is already there is not written while the disk
// fails.
func (l *logStore) SetUint64(key []byte, value uint64) error {
	if l.unsynced.Load() {
		if was, err := l.GetUint64(key); err == nil && was == value {
			return nil
		}
	}
	return l.WAL.SetUint64(key, value)
}

// StoreLog implements raft.LogStore.
func (l *logStore) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// currentWriteTime returns for how long the current write has run; 0 if there is none.
func (l *logStore) currentWriteTime() time.Duration {
	began := l.writeStart.Load()
	if began == 0 {
		return 0
	}
	return time.Since(time.Unix(0, began))
}

// slowWriteTime returns the 99th percentile of the durations of the newest writes, or the duration
// of the current write if that is longer. It returns 0 if there was none.
func (l *logStore) slowWriteTime() time.Duration {
	n := min(l.writeCount.Load(), writeTimesKept)
	all := make([]int64, 0, n)
	for i := range l.writeTimes {
		if d := l.writeTimes[i].Load(); d > 0 {
			all = append(all, d)
		}
	}
	if len(all) == 0 {
		return l.currentWriteTime()
	}
	slices.Sort(all)
	return max(time.Duration(all[len(all)*99/100]), l.currentWriteTime())
}

// newestWriteTime returns the duration of the newest write.
func (l *logStore) newestWriteTime() time.Duration {
	return time.Duration(l.writeTimes[l.writeCount.Load()%writeTimesKept].Load())
}

// bytesSinceTrim returns the size of the log in bytes, as far as the samples tell.
func (l *logStore) bytesSinceTrim() int64 { return l.bytesWritten.Load() - l.bytesAtTrim.Load() }

// DeleteRange implements raft.LogStore. raft asks to remove the entries up to its snapshot. Of
// these, the newest keepBytes stay for members that are behind. The end of the log, or all of it,
// is removed exactly as requested: raft does that to correct the log, not to save space.
func (l *logStore) DeleteRange(from, to uint64) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	l.recent.clear()
	if to >= last {
		l.mu.Lock()
		l.samples = nil
		l.mu.Unlock()
		return l.reportBroken(l.WAL.DeleteRange(from, to))
	}
	if to = l.trimPoint(to); to < from {
		return nil
	}
	return l.WAL.DeleteRange(from, to)
}

// trimPoint returns the highest index, up to upTo, that can be removed while keepBytes stay; 0 if
// there is none. It removes the samples below.
func (l *logStore) trimPoint(upTo uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	total := l.bytesWritten.Load()
	newest := uint64(0) // index of the newest sample that can be removed
	for _, s := range l.samples {
		if total-s.bytes >= l.keepBytes {
			newest = s.index
		}
	}
	to := min(upTo, newest)
	if l.neededAbove != nil && l.bytesSinceTrim() < maxKeepFactor*l.keepBytes {
		if index, ok := l.neededAbove(); ok {
			to = min(to, index)
		}
	}
	for len(l.samples) > 1 && l.samples[1].index <= to {
		l.samples = l.samples[1:]
	}
	if len(l.samples) > 0 && l.samples[0].index <= to {
		l.bytesAtTrim.Store(l.samples[0].bytes)
	}
	return to
}

// termAt returns the term of the entry at index, 0 for index 0.
func (l *logStore) termAt(index uint64) (uint64, error) {
	if index == 0 {
		return 0, nil
	}
	e := new(raft.Log)
	err := l.GetLog(index, e)
	return e.Term, err
}
