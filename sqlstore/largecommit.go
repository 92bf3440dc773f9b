package sqlstore

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"limpet/internal/packed"
)

const (
	// keptDeletionBytes bounds the rows that the deletions of ranges and leases keep in one batch. Further
	// tombstones are only in runs, and make their commit large.
	keptDeletionBytes = 256 << 10
	// maxPartRows is how many rows of a commit are read together, unless their keys are long.
	maxPartRows = 256
)

// deletionRun stands for tombstones that follow each other in the order of their IDs and of their keys, at most
// maxPartRows. The index finds them among the keys from firstKey to lastKey, by their IDs.
type deletionRun struct {
	first, last       ID
	firstKey, lastKey string
	// The keys of a lease can be far apart, so their run lists them. keyIndex.leased has just freed as much memory.
	// Each has the uvarints shared and n, and the n bytes after those that it shares with the key before, or firstKey.
	listed []byte
}

// deletionRuns has the tombstones of a large commit that are not among its Rows.
//
// Invariant: the index has all of them while the commit is in the tail. A compaction changes the index only after a
// flush, and a flush drops the commit from the tail.
type deletionRuns struct {
	mem        *memState
	runs       []deletionRun // ascending
	rows       int
	longestKey int
}

// add adds a tombstone. isNext says that it follows the one before, with a higher key.
func (d *deletionRuns) add(id ID, key string, isNext, ofLease bool) {
	if !isNext || id%maxPartRows == 0 {
		d.runs = append(d.runs, deletionRun{first: id, firstKey: key, lastKey: key})
	}
	run := &d.runs[len(d.runs)-1]
	if ofLease {
		shared := packed.CommonPrefix(run.lastKey, key)
		run.listed = binary.AppendUvarint(run.listed, uint64(shared))
		run.listed = append(binary.AppendUvarint(run.listed, uint64(len(key)-shared)), key[shared:]...)
	}
	run.last, run.lastKey = id, key
	d.rows++
	d.longestKey = max(d.longestKey, len(key))
}

// IsLarge reports whether Rows lacks some of the commit's deletions. Each returns all rows. Only Writer.Publish returns
// such commits, after Writer.DeleteRange or Writer.DeleteLeaseKeys has deleted thousands of keys.
func (c *Commit) IsLarge() bool { return c.deleted != nil }

// Len returns the number of the commit's changes.
func (c *Commit) Len() int {
	if c.IsLarge() {
		return len(c.Rows) + c.deleted.rows
	}
	return len(c.Rows)
}

// Each calls fn for all rows in their order, and never reads the disk. For a large commit below the compaction floor,
// it may stop with ErrCompacted.
func (c *Commit) Each(fn func(*Row)) error {
	return c.eachBetween(0, endOfIDs, func(row *Row, _ int64) error {
		fn(row)
		return nil
	})
}

// eachBetween is like Each for the rows with IDs in [from, to). fn also gets the commit's time.
func (c *Commit) eachBetween(from, to ID, fn func(r *Row, unixMilli int64) error) error {
	for from = max(from, MakeID(c.Rev, 0)); from.Rev() == c.Rev && from < to; {
		rows, next, err := c.part(Span{}, from)
		for i := 0; err == nil && i < len(rows) && rows[i].ID < to; i++ {
			err = fn(&rows[i], c.Time)
		}
		if err != nil {
			return err
		}
		from = next
	}
	return nil
}

// keptBelow returns how many of Rows have an ID below id.
func (c *Commit) keptBelow(id ID) int {
	if !c.IsLarge() {
		return int(min(id-MakeID(c.Rev, 0), ID(len(c.Rows))))
	}
	return sort.Search(len(c.Rows), func(i int) bool { return c.Rows[i].ID >= id })
}

// partRows returns how many rows are read together. Parts begin at multiples of that.
func (c *Commit) partRows() ID {
	n := maxPartRows
	for c.IsLarge() && n > 1 && c.deleted.longestKey > readAheadBytes/n {
		n /= 2
	}
	return ID(n)
}

// part returns the rows from an ID to the end of its part, and the ID at which the next part or revision begins.
// Rows outside span may be left out. The error is that of Each.
func (c *Commit) part(span Span, from ID) (rows []Row, next ID, err error) {
	next = from - from%c.partRows() + c.partRows()
	if next >= MakeID(c.Rev, c.Len()) {
		next = MakeID(c.Rev+1, 0)
	}
	kept := c.Rows[c.keptBelow(from):c.keptBelow(next)]
	if !c.IsLarge() {
		return kept, next, nil
	}
	m, runs := c.deleted.mem, c.deleted.runs
	runs = runs[sort.Search(len(runs), func(i int) bool { return runs[i].last >= from }):]
	for ; len(runs) > 0 && runs[0].first < next; runs = runs[1:] {
		rows = m.appendTombstones(rows, runs[0], span, max(runs[0].first, from), min(runs[0].last, next-1))
	}
	rows = append(rows, kept...)
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(a.ID, b.ID) })
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.tail.commit(c.Rev) != c {
		err = m.checkFloor(c.Rev)
	}
	return rows, next, err
}

// appendTombstones appends the rows of a run from one ID to another. It may leave out those outside span.
func (m *memState) appendTombstones(rows []Row, run deletionRun, span Span, first, last ID) []Row {
	if b := run.listed; b != nil {
		for id, key := run.first, []byte(run.firstKey); id <= last; id++ {
			shared, i := binary.Uvarint(b)
			n, j := binary.Uvarint(b[i:])
			key, b = append(key[:shared], b[i+j:][:n]...), b[i+j:][n:]
			if id >= first {
				rows = append(rows, Row{ID: id, Key: string(key)})
			}
		}
		return rows
	}
	m.eachEntry(max(run.firstKey, span.Key), func(key []byte, e *entry) bool {
		if string(key) > run.lastKey || !span.Contains(stringOf(key)) {
			return false
		}
		if id := e.ids.before(last + 1).id(); id >= first {
			rows = append(rows, Row{ID: id, Key: string(key)})
		}
		return true
	})
	return rows
}
