package sqlstore

import (
	"errors"
	"math"
	"strings"
)

// firstPreviousRows is how many rows PreviousOf reads before it knows their size.
const firstPreviousRows = 8

// Previous returns the version that key had before revision rev. It returns nil if the key did not
// exist then, or if rev-1 is below the compaction floor.
func (s *Store) Previous(key string, rev int64) (*Row, error) {
	row, err := View{s: s, rev: rev - 1}.Get(key)
	if IsCompacted(err) {
		return nil, nil
	}
	return row, err
}

// PreviousOf returns what Previous returns for each of the first changes, at least for one. It ends when these changes
// and their previous versions have more than maxBytes.
func (s *Store) PreviousOf(changes []*Row, maxBytes int64) (previous []*Row, err error) {
	used := int64(0)
	add := func(row *Row) error {
		used += changes[len(previous)].size()
		if row != nil {
			used += row.size()
		}
		previous = append(previous, row)
		if used > maxBytes {
			return errStop
		}
		return nil
	}

	for len(previous) < len(changes) {
		left, n := changes[len(previous):], int64(firstPreviousRows)
		if used > 0 {
			n = (maxBytes-used)*int64(len(previous))/used + 1
		}
		rows, want, oldest := s.mem.findPrevious(left[:min(n, int64(len(left)))])

		err := View{s: s, rev: oldest}.deliver(rows, want, maxBytes, add)
		if errors.Is(err, errStop) {
			break
		}
		if err != nil && !IsCompacted(err) { // the next round leaves out what is compacted
			return nil, err
		}
	}
	return previous, nil
}

// findPrevious returns the versions before changes as far as they are in the tail, and requests for the others. oldest
// is the lowest revision at which one of them is needed.
func (m *memState) findPrevious(changes []*Row) (rows []*Row, want []rowRequest, oldest int64) {
	rows, oldest = make([]*Row, len(changes)), math.MaxInt64
	for i, change := range changes {
		before := change.ID.Rev() - 1
		m.mu.RLock()
		e := m.index.get(change.Key)
		if ver, ok := e.at(before); ok && before >= m.floor.Load() {
			oldest = min(oldest, before)
			rows[i] = m.tail.row(ver.id)
			if rows[i] == nil {
				want = append(want, rowRequest{ver.id, strings.Clone(change.Key), i}) // see storedRow.detach
			}
		}
		m.mu.RUnlock()
	}
	return rows, want, oldest
}
