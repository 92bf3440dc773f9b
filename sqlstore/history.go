package sqlstore

import "context"

// historyRows and historyBytes bound the result of one call of History. A revision is never split,
// so a large transaction may exceed them.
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

// History returns the commits of the revisions [from, to] in ascending order. They contain all
// changes of keys in span, and maybe changes of other keys. One call may return only a part: the
// result is complete up to revision through, and the next call must begin after it. History returns
// ErrCompacted if from is below the compaction floor. to must be published.
func (s *Store) History(span Span, from, to int64) (commits []*Commit, through int64, err error) {
	commits, through, err = s.historyWith(s.diskOrOthersHistory, span, from, to)
	if err != nil {
		return nil, 0, err
	}
	return commits, through, s.checkFloor(from)
}

func (s *Store) checkFloor(from int64) error {
	if from < s.floor.Load() {
		return ErrCompacted
	}
	return nil
}

// tailHistory appends the commits of [from, to] to commits, and returns the revision up to which it
// has done so. All must be in the tail, and mu must be held.
func (s *Store) tailHistory(from, to int64, commits *[]*Commit) (through int64) {
	n, bytes := 0, int64(0)
	for rev := from; rev <= to; rev++ {
		if n >= historyRows || bytes >= historyBytes {
			return rev - 1
		}
		c := s.tail.commit(rev)
		*commits = append(*commits, c)
		n += len(c.Rows)
		bytes += c.size()
	}
	return to
}

// Recent returns the commits of revs, with nil for each one that is no longer in the tail.
func (s *Store) Recent(revs []int64) []*Commit {
	out := make([]*Commit, len(revs))
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i, rev := range revs {
		out[i] = s.tail.commit(rev)
	}
	return out
}

// historyPart collects the result of one call of History.
type historyPart struct {
	span    Span
	commits []*Commit
	through int64
	rows    int
	bytes   int64
}

// add takes the next row. It returns errStop instead if the part is full.
func (p *historyPart) add(row *Row) error {
	if !p.span.Contains(row.Key) {
		return nil
	}
	if n := len(p.commits); n == 0 || p.commits[n-1].Rev != row.ID.Rev() {
		if p.rows >= historyRows || p.bytes >= historyBytes {
			p.through = p.commits[n-1].Rev
			return errStop
		}
		p.commits = append(p.commits, &Commit{Rev: row.ID.Rev()})
	}
	c := p.commits[len(p.commits)-1]
	c.Rows = append(c.Rows, *row)
	p.rows++
	p.bytes += row.size()
	return nil
}

// diskHistory does what History does, for revisions that are in the file, without comparing from
// with the floor.
func (s *Store) diskHistory(span Span, from, to int64) (*historyPart, error) {
	part := &historyPart{span: span, through: to}
	add := func(row *storedRow) error { return part.add(&row.Row) }
	return part, s.scanRange(MakeID(from, 0), MakeID(to+1, 0), &span, add)
}

// diskOrOthersHistory is diskHistory for a disk that may stall.
func (s *Store) diskOrOthersHistory(span Span, from, to int64) (*historyPart, error) {
	to = min(to, from+historyScanRevs-1)
	return readOrAsk(s,
		func() (*historyPart, error) { return s.diskHistory(span, from, to) },
		func(ctx context.Context, source Source) (*historyPart, error) {
			return s.historyFrom(ctx, source, span, from, to)
		})
}

// Previous returns the version that key had before revision rev. It returns nil if the key did not
// exist then, or if rev-1 is below the compaction floor.
func (s *Store) Previous(key string, rev int64) (*Row, error) {
	row, err := View{s: s, rev: rev - 1}.Get(key)
	if IsCompacted(err) {
		return nil, nil
	}
	return row, err
}

// uncheckedHistory does what History does, without comparing from with the floor. The caller must
// ignore rows that a compaction would delete.
// It never asks other members, so hashes are those of this member's data.
func (s *Store) uncheckedHistory(span Span, from, to int64) (commits []*Commit, through int64, err error) {
	return s.historyWith(s.diskHistory, span, from, to)
}

// historyWith returns commits of the tail, or else calls read.
func (s *Store) historyWith(
	read func(span Span, from, to int64) (*historyPart, error), span Span, from, to int64,
) (commits []*Commit, through int64, err error) {
	s.mu.RLock()
	first := s.tail.firstRev(s.current.Load())
	if from >= first {
		defer s.mu.RUnlock()
		through = s.tailHistory(from, to, &commits)
		return commits, through, nil
	}
	s.mu.RUnlock()
	// Everything below the tail is flushed (I3), so it is in the file.
	var part *historyPart
	err = s.scanMended(func() (err error) {
		part, err = read(span, from, min(to, first-1))
		return err
	})
	return part.commits, part.through, err
}
