package sqlstore

import (
	"context"
	"errors"
	"slices"
	"sort"

	"limpet/internal/wait"
)

// ErrNotInJournal means that the journal no longer has all changes of records that were asked for.
var ErrNotInJournal = errors.New("sqlstore: leases, users or v2 keys have more changes than the journal can hold")

// grownBytes is after how many bytes of changes Journal.Grown has a value. It is half of the tail, so
// that a reader that keeps up needs no SQLite.
const grownBytes = 1 << 20

// UpdateKind says which fields of an Update are set. Backups store these numbers.
type UpdateKind byte

// The kinds of updates.
const (
	UpdateRow          UpdateKind = 1 // Row is a new version of a key
	UpdateRecord       UpdateKind = 2 // Record is set
	UpdateDeleteRecord UpdateKind = 3 // Record, which has no data, is deleted
	UpdateClearRecords UpdateKind = 4 // all records are deleted
	UpdateFloor        UpdateKind = 5 // the compaction floor is Floor
)

// Update is one change of a store. Its slices must not be modified.
type Update struct {
	Kind   UpdateKind
	Rev    int64 // revision after its command
	Time   int64 // clock of the member that proposed the command, Unix ms; 0: unknown
	Row    Row
	Record Record
	Floor  int64
}

// Record is a row of table records.
type Record struct {
	Kind, Name string
	Data       []byte
}

// Cursor is a place in the updates of a cluster. It means the same on all members.
type Cursor struct {
	Rev   int64  // all rows up to this revision are before it
	Index uint64 // so are all other updates up to this raft index
}

// Reaches reports whether all updates before other are before c, too.
func (c Cursor) Reaches(other Cursor) bool { return c.Rev >= other.Rev && c.Index >= other.Index }

// journalEntry is an update other than a row.
type journalEntry struct {
	Update
	index uint64
}

func (e *journalEntry) size() int64 {
	return 2*RowOverhead + int64(len(e.Record.Name)+len(e.Record.Data))
}

// Journal returns the updates of a store in the order of the raft log. Rows come from the history.
// Records and the floor have no history, so the journal keeps their newest changes in memory, up to
// Config.JournalBytes.
//
// Any goroutine may use it. No lock and no transaction is held while a callback runs, and compactions
// do not wait for it.
type Journal struct {
	s     *Store
	grown chan struct{} // of capacity 1

	// memState.mu guards the fields below.
	entries  []*journalEntry
	after    uint64 // Invariant: entries has all updates above this raft index.
	bytes    int64  // of entries
	maxBytes int64
	newBytes int64 // of entries and rows, since grown was last signalled
}

// Journal returns nil unless Config.JournalBytes is set.
func (s *Store) Journal() *Journal { return s.journal }

// Resize replaces Config.JournalBytes, from the next update on.
func (j *Journal) Resize(bytes int64) {
	j.s.mem.mu.Lock()
	defer j.s.mem.mu.Unlock()
	j.maxBytes = bytes
}

// addLocked takes what a Writer publishes. Unless lostIndex is 0, entries lacks updates up to that raft index.
func (j *Journal) addLocked(entries []*journalEntry, commits []*Commit, lostIndex uint64) {
	if lostIndex != 0 {
		j.entries, j.bytes, j.after = nil, 0, lostIndex
		j.newBytes += j.maxBytes
	}
	for _, c := range commits {
		j.newBytes += c.size()
	}
	for _, e := range entries {
		j.bytes += e.size()
		j.newBytes += e.size()
	}
	j.entries = append(j.entries, entries...)
	for j.bytes > j.maxBytes {
		j.bytes -= j.entries[0].size()
		j.after, j.entries[0] = j.entries[0].index, nil
		j.entries = j.entries[1:]
	}
	if j.newBytes >= grownBytes {
		j.newBytes = 0
		wait.Signal(j.grown)
	}
}

// Grown returns a channel that gets a value after each megabyte of updates.
func (j *Journal) Grown() <-chan struct{} { return j.grown }

// End returns the cursor after everything that is published. There are no updates between changed
// and end: some raft entries change nothing.
func (j *Journal) End() (end, changed Cursor) {
	j.s.mem.mu.RLock()
	defer j.s.mem.mu.RUnlock()
	end = Cursor{j.s.mem.current.Load(), j.s.mem.applied.Load()}
	if n := len(j.entries); n > 0 {
		return end, Cursor{end.Rev, j.entries[n-1].index}
	}
	return end, Cursor{end.Rev, j.after}
}

// between returns the entries of the raft indexes (after, to].
func (j *Journal) between(after, to uint64) ([]*journalEntry, error) {
	j.s.mem.mu.RLock()
	defer j.s.mem.mu.RUnlock()
	if after < j.after {
		return nil, ErrNotInJournal
	}
	above := func(index uint64) int {
		return sort.Search(len(j.entries), func(i int) bool { return j.entries[i].index > index })
	}
	return slices.Clone(j.entries[above(after):above(max(after, to))]), nil
}

// Read calls fn for each update between two cursors. to must be from End. Between commands it calls
// pause with a cursor from which another Read can go on. It returns ErrNotInJournal before any call,
// and ErrCompacted if rows are gone.
func (j *Journal) Read(from, to Cursor, fn func(*Update) error, pause func(Cursor) error) error {
	entries, err := j.between(from.Index, to.Index)
	if err != nil {
		return err
	}
	at := from
	maybePause := func() error {
		if len(entries) > 0 && entries[0].index == at.Index {
			return nil // no cursor lies between records of the same raft entry
		}
		return pause(at)
	}
	// finish passes on the entries that follow the rows of rev.
	finish := func(rev int64) error {
		for at.Rev = rev; len(entries) > 0 && entries[0].Rev <= rev; {
			e := entries[0]
			entries, at.Index = entries[1:], e.index
			if err := fn(&e.Update); err != nil {
				return err
			}
			if err := maybePause(); err != nil {
				return err
			}
		}
		return maybePause()
	}
	if err := j.Rows(from.Rev, to.Rev, fn, finish); err != nil {
		return err
	}
	return finish(to.Rev)
}

// Records calls fn for updates that turn any records into the current ones. It returns the results
// of End for that state. The updates have no revision and no time.
//
// The file is read in pieces, while flushes change it. The journal's entries follow, and correct
// each record that was read too early.
func (j *Journal) Records(ctx context.Context, fn func(*Update) error) (end, changed Cursor, err error) {
	if _, err := j.between(j.s.Durable(), 0); err != nil {
		if err := j.s.WaitDurable(ctx, j.s.Applied()); err != nil {
			return end, changed, err
		}
	}
	durable := j.s.Durable()
	if err := j.storedRecords(ctx, fn); err != nil {
		return end, changed, err
	}
	end, changed = j.End()
	entries, err := j.between(durable, end.Index)
	for _, e := range entries {
		if e.Kind != UpdateFloor && err == nil {
			err = fn(&Update{Kind: e.Kind, Record: e.Record})
		}
	}
	return end, changed, err
}

// storedRecords calls fn with UpdateClearRecords, and then for each record in the file.
func (j *Journal) storedRecords(ctx context.Context, fn func(*Update) error) error {
	const sql = `SELECT ` + recordColumns + ` FROM records WHERE (kind, name) > (?, ?) ORDER BY kind, name`
	file := j.s.readers.pool.Load()
	for piece := []Update{{Kind: UpdateClearRecords}}; len(piece) > 0; {
		err := eachUpdate(piece, fn)
		if err != nil {
			return err
		}
		last := piece[len(piece)-1].Record
		if piece, err = j.queryPiece(sql, decodeRecordUpdate, last.Kind, last.Name); err != nil {
			return err
		}
	}
	// The pieces are of different states of the file, so their sum does not show whether records are missing.
	err := j.s.inSnapshot(ctx, func(c *conn, at position) error { return scanAllRecords(c, at, nil) })
	if err == nil && j.s.readers.pool.Load() != file {
		return errReplaced // after a repair, the check says nothing about the file that was read
	}
	return err
}

func decodeRecordUpdate(c *conn, cols []column) (Update, error) {
	record, _, err := c.decodeRecord(cols)
	return Update{Kind: UpdateRecord, Record: record}, err
}

// queryPiece returns the first rows of a query, of about historyBytes.
func (j *Journal) queryPiece(
	sql string, decode func(*conn, []column) (Update, error), args ...any,
) (piece []Update, err error) {
	bytes := int64(0)
	err = j.s.readers.read(func(r *reader) error {
		return r.conn.query(r.conn.adapt(sql), func(cols []column) error {
			u, err := decode(r.conn, cols)
			piece = append(piece, u)
			bytes += u.Row.size() + int64(len(u.Record.Name)+len(u.Record.Data))
			if err == nil && bytes >= historyBytes {
				return errStop
			}
			return err
		}, args...)
	})
	return piece, err
}

func eachUpdate(piece []Update, fn func(*Update) error) error {
	for i := range piece {
		if err := fn(&piece[i]); err != nil {
			return err
		}
	}
	return nil
}
