package sqlstore

import "context"

// historyRows and historyBytes bound the result of one call of History. It may exceed them up to twice, so as to
// end with a whole revision.
const (
	historyRows  = 1000
	historyBytes = 256 << 10
)

// historyScanRevs bounds the revisions that one call of History scans, so that it is not slow on a healthy disk.
const historyScanRevs = 4096

// Span is a range of keys: only Key if Single is set, else [Key, End). If End is empty, the range
// has all keys from Key on.
type Span struct {
	Key, End string
	Single   bool
}

// Contains reports whether key is in the span.
func (p Span) Contains(key string) bool {
	if p.Single {
		return key == p.Key
	}
	return key >= p.Key && (p.End == "" || key < p.End)
}

// History returns the commits from a row up to revision to, in ascending order. They contain all changes of keys in
// span, and maybe changes of other keys. One call needs bounded memory, so it may return only a part, and end within
// a revision. The next call must begin at next, which is the first ID of a revision if the one before is complete.
// History returns ErrCompacted if from is below the compaction floor. to must be published.
func (s *Store) History(span Span, from ID, to int64) (commits []*Commit, next ID, err error) {
	commits, next, err = s.historyWith(s.diskOrOthersHistory, span, from, to)
	if err != nil {
		return nil, 0, err
	}
	return commits, next, s.mem.checkFloor(from.Rev())
}

// tailHistoryLocked returns the first commits of [from, to], which must be in the tail. It stops before a large one.
func (m *memState) tailHistoryLocked(from ID, to int64) (commits []*Commit, next ID) {
	n, bytes := 0, int64(0)
	for next = from; next.Rev() <= to && n < historyRows && bytes < historyBytes; next = MakeID(next.Rev()+1, 0) {
		c := m.tail.commit(next.Rev())
		if c.IsLarge() {
			break
		}
		if next.Sub() > 0 {
			c = &Commit{Rev: c.Rev, Time: c.Time, Rows: c.Rows[c.keptBelow(next):]}
		}
		commits = append(commits, c)
		n += len(c.Rows)
		bytes += c.size()
	}
	return commits, next
}

// Recent returns the commits of revs, with nil for each one that is large or no longer in the tail.
func (s *Store) Recent(revs []int64) []*Commit {
	out := make([]*Commit, len(revs))
	s.mem.mu.RLock()
	defer s.mem.mu.RUnlock()
	for i, rev := range revs {
		if c := s.mem.tail.commit(rev); c != nil && !c.IsLarge() {
			out[i] = c
		}
	}
	return out
}

// historyPart collects the result of one call of History.
type historyPart struct {
	span    Span
	commits []*Commit
	next    ID
	rows    int
	bytes   int64

	needsIndex bool // the scan has ended at next, since addFromIndex is faster
}

// endBefore sets next, for a part that has all changes below a row.
func (p *historyPart) endBefore(id ID) {
	p.next = id
	if n := len(p.commits); n > 0 && p.commits[n-1].Rev < id.Rev() {
		p.next = MakeID(p.commits[n-1].Rev+1, 0)
	}
}

// add takes the next row. It returns errStop instead if the part is full.
func (p *historyPart) add(row *Row) error {
	if !p.span.Contains(row.Key) {
		return nil
	}
	switch n := len(p.commits); {
	case n == 0 || p.commits[n-1].Rev != row.ID.Rev():
		if p.rows >= historyRows || p.bytes >= historyBytes {
			p.endBefore(row.ID)
			return errStop
		}
		p.commits = append(p.commits, &Commit{Rev: row.ID.Rev()})
	case p.rows >= 2*historyRows || p.bytes >= 2*historyBytes:
		p.endBefore(row.ID)
		return errStop
	}
	c := p.commits[len(p.commits)-1]
	c.Rows = append(c.Rows, *row)
	p.rows++
	p.bytes += row.size()
	return nil
}

// diskHistory does what History does, for revisions that are in the file, without comparing from
// with the floor.
func (s *Store) diskHistory(span Span, from ID, to int64) (*historyPart, error) {
	return s.scanHistory(span, from, to, searchCost{})
}

// scanHistory is diskHistory, but ends early if cost prefers the index. The zero cost never does.
func (s *Store) scanHistory(span Span, from ID, to int64, cost searchCost) (*historyPart, error) {
	part := &historyPart{span: span, next: MakeID(to+1, 0)}
	scanned := int64(0)
	return part, s.scanRange(from, part.next, &span, func(row *storedRow) error {
		if cost.prefersIndex(part, scanned) {
			part.next, part.needsIndex = row.ID, true
			return errStop
		}
		scanned++
		if span.Contains(row.Key) {
			row.detach()
		}
		return part.add(&row.Row)
	})
}

// diskOrOthersHistory is diskHistory for a disk that may stall. It also uses the key index.
func (s *Store) diskOrOthersHistory(span Span, from ID, to int64) (*historyPart, error) {
	cost := s.mem.searchCost(span, from, to)
	scanTo := min(to, from.Rev()+historyScanRevs-1)
	part, err := readOrAsk(&s.workers,
		func() (*historyPart, error) { return s.scanHistory(span, from, scanTo, cost) },
		func(ctx context.Context, source Source) (*historyPart, error) {
			return s.mem.historyFrom(ctx, source, span, from, scanTo)
		})
	if err != nil || !part.needsIndex {
		return part, err
	}
	return part, s.addFromIndex(part, to)
}

// uncheckedHistory does what History does, without comparing from with the floor. The caller must
// ignore rows that a compaction would delete.
// It never asks other members, so hashes are those of this member's data.
func (s *Store) uncheckedHistory(span Span, from ID, to int64) (commits []*Commit, next ID, err error) {
	return s.historyWith(s.diskHistory, span, from, to)
}

// historyWith returns commits of the tail, or else calls read.
func (s *Store) historyWith(
	read func(span Span, from ID, to int64) (*historyPart, error), span Span, from ID, to int64,
) (commits []*Commit, next ID, err error) {
	s.mem.mu.RLock()
	first, c := s.mem.tail.firstRev(s.mem.current.Load()), s.mem.tail.commit(from.Rev())
	isLarge := c != nil && c.IsLarge() && from.Rev() <= to
	if from.Rev() >= first && !isLarge {
		defer s.mem.mu.RUnlock()
		commits, next = s.mem.tailHistoryLocked(from, to)
		return commits, next, nil
	}
	s.mem.mu.RUnlock()
	if isLarge {
		if rows, next, err := c.part(span, from); err == nil {
			return []*Commit{{Rev: c.Rev, Time: c.Time, Rows: rows}}, next, nil
		}
		first = c.Rev + 1 // it has left the tail meanwhile
	}
	// Everything below the tail is flushed (I3), so it is in the file.
	var part *historyPart
	err = s.scanMended(func() (err error) {
		part, err = read(span, from, min(to, first-1))
		return err
	})
	return part.commits, part.next, err
}
