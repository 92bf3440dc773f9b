package sqlstore

import "math"

// blockRevs is how many revisions share an entry of timeIndex. With more, a search reads more rows
// from disk. With fewer, the index takes more memory: an entry has 24 bytes.
const blockRevs = 256

// unknownTime is the earliest time of a block if none of its revisions has a known time.
const unknownTime = math.MaxInt64

// timeIndex is used to find the revision of a time without reading the whole file. It has the
// earliest time of each block of revisions. The times are in no order, since clocks jump, most of
// all back after a power cut. So a binary search would be wrong, while the earliest time of a block
// is correct for any order. memState.mu guards it.
type timeIndex struct {
	blocks []timeBlock // ascending by first
	newest int64       // the revision that was added last
}

type timeBlock struct {
	first    int64 // its first revision; the block ends before the first revision of the next one
	revs     int   // number of revisions that have changes
	earliest int64 // Unix ms; unknownTime if none is known
}

// add adds a revision and its time in Unix ms, 0 if that is unknown. Revisions must be added in
// ascending order; adding the last one again has no effect.
func (t *timeIndex) add(rev, unixMilli int64) {
	if rev == t.newest {
		return
	}
	t.newest = rev
	if n := len(t.blocks); n == 0 || t.blocks[n-1].revs == blockRevs {
		t.blocks = append(t.blocks, timeBlock{first: rev, earliest: unknownTime})
	}
	b := &t.blocks[len(t.blocks)-1]
	b.revs++
	if unixMilli > 0 {
		b.earliest = min(b.earliest, unixMilli)
	}
}

// candidate returns the newest block of revisions [lo, hi], with hi <= rev, in which a revision may
// have a time that is not later than unixMilli.
func (t *timeIndex) candidate(rev, unixMilli int64) (lo, hi int64, ok bool) {
	end := int64(math.MaxInt64)
	for i := len(t.blocks) - 1; i >= 0; i-- {
		b := t.blocks[i]
		if b.first <= rev && b.earliest <= unixMilli {
			return b.first, min(end, rev), true
		}
		end = b.first - 1
	}
	return 0, 0, false
}

// dropBelow removes the blocks that have only revisions below floor.
func (t *timeIndex) dropBelow(floor int64) {
	n := 0
	for n+1 < len(t.blocks) && t.blocks[n+1].first <= floor {
		n++
	}
	if n > 0 {
		t.blocks = append([]timeBlock(nil), t.blocks[n:]...)
	}
}

// Moment is a revision and its time.
type Moment struct {
	Rev  int64
	Time int64 // clock of the member that proposed it, Unix ms; 0: unknown
}

// AsOf returns the newest revision whose time is not later than unixMilli. It looks at the
// revisions from the compaction floor to the view's, and returns false if there is none.
//
// If no revision has such a time, but the store was already open at unixMilli, AsOf returns the
// revision that the store was opened with, without a time.
//
// AsOf reads no values. It reads the times of about 256 revisions, and of 256 more for each block
// that a wrong clock makes look older than it is.
func (v View) AsOf(unixMilli int64) (Moment, bool, error) {
	s := v.s
	for rev := v.rev; ; {
		s.mem.mu.RLock()
		lo, hi, ok := s.mem.index.times.candidate(rev, unixMilli)
		s.mem.mu.RUnlock()
		lo = max(lo, s.mem.floor.Load())
		if !ok || hi < lo {
			// After a restore or an import, no revision has a time until the first write.
			if at := s.openedAt; unixMilli >= at.Time && at.Rev <= v.rev && at.Rev >= s.Floor() {
				return Moment{Rev: at.Rev}, true, nil
			}
			return Moment{}, false, nil
		}
		m, ok, err := s.searchTimes(lo, hi, unixMilli)
		if ok || err != nil {
			return m, ok, err
		}
		rev = lo - 1
	}
}

// searchTimes returns the newest of the revisions [lo, hi] whose time is not later than unixMilli.
func (s *Store) searchTimes(lo, hi, unixMilli int64) (m Moment, ok bool, err error) {
	s.mem.mu.RLock()
	for ; hi >= lo; hi-- {
		c := s.mem.tail.commit(hi)
		if c == nil {
			break
		}
		if c.Time > 0 && c.Time <= unixMilli {
			s.mem.mu.RUnlock()
			return Moment{hi, c.Time}, true, nil
		}
	}
	s.mem.mu.RUnlock()
	if hi < lo {
		return Moment{}, false, nil
	}
	// Everything below the tail is flushed (I3), so it is in the file.
	err = s.repairs.scanMended(func() error {
		return s.scanRange(MakeID(lo, 0), MakeID(hi+1, 0), nil, func(row *storedRow) error {
			if row.time > 0 && row.time <= unixMilli {
				m, ok = Moment{row.ID.Rev(), row.time}, true
			}
			return nil
		})
	})
	return m, ok, err
}

// FirstChange returns the oldest revision at or after rev that has changes, and its time. Rev is 0
// if there is none.
func (s *Store) FirstChange(rev int64) (Moment, error) {
	s.mem.mu.RLock()
	first := s.mem.tail.firstRev(s.mem.current.Load())
	c := s.mem.tail.commit(max(rev, first))
	s.mem.mu.RUnlock()
	var inTail Moment
	if c != nil {
		inTail = Moment{c.Rev, c.Time}
	}
	if rev >= first {
		return inTail, nil
	}
	m := inTail
	err := s.repairs.scanMended(func() error {
		return s.scanRange(MakeID(rev, 0), MakeID(first, 0), nil, func(row *storedRow) error {
			m = Moment{row.ID.Rev(), row.time}
			return errStop
		})
	})
	return m, err
}
