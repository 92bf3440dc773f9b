package sqlstore

// historyRows and historyBytes bound the result of one call of History. A revision is never split,
// so a large transaction may exceed them.
const (
	historyRows  = 1000
	historyBytes = 256 << 10
)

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
	commits, through, err = s.uncheckedHistory(span, from, to)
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

// diskHistory does what History does, for revisions that are in the file, without comparing from
// with the floor.
func (s *Store) diskHistory(span Span, from, to int64) (commits []*Commit, through int64, err error) {
	through = to
	n, bytes := 0, int64(0)
	var c *Commit
	err = s.scanRange(MakeID(from, 0), MakeID(to+1, 0), &span, func(row *storedRow) error {
		if !span.Contains(row.Key) {
			return nil
		}
		if c == nil || c.Rev != row.ID.Rev() {
			if n >= historyRows || bytes >= historyBytes {
				through = c.Rev
				return errStop
			}
			c = &Commit{Rev: row.ID.Rev()}
			commits = append(commits, c)
		}
		c.Rows = append(c.Rows, row.Row)
		n++
		bytes += row.size()
		return nil
	})
	return commits, through, err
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
func (s *Store) uncheckedHistory(span Span, from, to int64) (commits []*Commit, through int64, err error) {
	s.mu.RLock()
	first := s.tail.firstRev(s.current.Load())
	if from >= first {
		defer s.mu.RUnlock()
		through = s.tailHistory(from, to, &commits)
		return commits, through, nil
	}
	s.mu.RUnlock()
	// Everything below the tail is flushed (I3), so it is in the file.
	err = s.scanMended(func() (err error) {
		commits, through, err = s.diskHistory(span, from, min(to, first-1))
		return err
	})
	return commits, through, err
}
