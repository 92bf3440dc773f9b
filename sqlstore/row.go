package sqlstore

import (
	"fmt"
	"unsafe"
)

// subBits is the number of bits in a row's ID for the position of a change within its revision. 22
// bits allow 4,194,303 changes in one transaction. They leave 41 bits for the revision, which is
// enough for 69 years at a thousand revisions a second.
const subBits = 22

// MaxRevision is the highest revision that Bump and Build can set. It is half of what fits into an
// ID, so that a trillion revisions can follow.
const MaxRevision = 1 << 40

// MaxChanges is the highest number of changes in one revision.
const MaxChanges = 1<<subBits - 1

// Initial is the revision of an empty store, as in etcd.
const Initial = 1

// RowOverhead is about how many bytes of memory a row takes besides its key and value.
const RowOverhead = 96

// ID identifies a row. It has the revision in the high bits, and in the low 22 bits the position of
// the change within its revision. So IDs are in the order in which the changes happened. They are
// the primary key of table revisions.
type ID int64

// MakeID returns the ID of a revision and the position of a change within it.
func MakeID(rev int64, sub int) ID { return ID(rev<<subBits | int64(sub)) }

// Rev returns the revision of the change.
func (id ID) Rev() int64 { return int64(id) >> subBits }

// Sub returns the position of the change within its revision, from 0.
func (id ID) Sub() int64 { return int64(id) & MaxChanges }

// Row is one version of one key. It does not change once its commit is published. Callers must not
// modify Value.
type Row struct {
	ID      ID
	Create  int64 // revision in which the key was created, or created again; 0 for a tombstone
	Version int64 // number of puts since the key was created, from 1; 0 for a tombstone
	Lease   int64 // lease id, 0 for none
	Key     string
	Value   []byte
}

// Tombstone reports whether the row records that the key was deleted.
func (r *Row) Tombstone() bool { return r.Version == 0 }

// KeyBytes returns Key as bytes that share its memory and must not be changed. The result is never
// nil, which SQLite would store as NULL.
func (r *Row) KeyBytes() []byte {
	if r.Key == "" {
		return []byte{}
	}
	return unsafe.Slice(unsafe.StringData(r.Key), len(r.Key))
}

func (r *Row) size() int64 { return int64(len(r.Key)+len(r.Value)) + RowOverhead }

// Commit has all changes of one revision, in the order in which they happened. It does not change
// once it is published.
type Commit struct {
	Rev  int64
	Time int64 // clock of the member that proposed it, Unix ms; 0 if read from disk
	Rows []Row // all of them, unless IsLarge
	// Prev[i] is the ID of the version that Rows[i] replaced, 0 if the key
	// did not exist. Prev is nil if the commit was read from disk.
	Prev []ID

	deleted *deletionRuns // nil unless it is large
}

// newCommit has room for one row in the same object, since most commits have one.
func newCommit(rev, time int64) *Commit {
	c := new(struct {
		Commit
		row  [1]Row
		prev [1]ID
	})
	c.Commit = Commit{Rev: rev, Time: time, Rows: c.row[:0], Prev: c.prev[:0]}
	return &c.Commit
}

// size returns about how much memory the commit takes.
func (c *Commit) size() int64 {
	n := int64(64)
	for i := range c.Rows {
		n += c.Rows[i].size() + 8
	}
	if c.IsLarge() {
		for _, run := range c.deleted.runs {
			n += RowOverhead + int64(len(run.firstKey)+len(run.lastKey)+cap(run.listed))
		}
	}
	return n
}

// Check returns an error if no store can have written the row.
func (r *Row) Check() error {
	rev := r.ID.Rev()
	switch {
	case rev < Initial:
		return fmt.Errorf("a row of revision %d; revisions begin at %d", rev, Initial)
	case r.Key == "":
		return fmt.Errorf("the row of revision %d.%d has an empty key", rev, r.ID.Sub())
	case r.Tombstone() && (r.Create != 0 || r.Lease != 0 || len(r.Value) > 0):
		return fmt.Errorf("the deletion of %q in revision %d has create_revision %d, lease %d and %d bytes of value, want none", r.Key, rev, r.Create, r.Lease, len(r.Value))
	case !r.Tombstone() && (r.Version < 0 || r.Create < 1 || r.Create > rev):
		return fmt.Errorf("the row of %q in revision %d has create_revision %d and version %d", r.Key, rev, r.Create, r.Version)
	}
	return nil
}
