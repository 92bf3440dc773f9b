package sqlstore

import "limpet/internal/invariants"

// tail has the newest commits, one for each revision without gaps. It has three uses: it returns
// values that are not in SQLite yet, it is the recent history for watchers, and the next flush
// writes from it. memState.mu guards it.
type tail struct {
	// commits are ascending by revision, without gaps.
	// Invariant (I3): a commit above flushed is never dropped.
	commits  []*Commit
	bytes    int64 // of all commits
	pending  int64 // bytes of the commits above flushed
	flushed  int64 // highest revision that is in SQLite
	maxBytes int64 // flushed commits are dropped while bytes is above this
}

// firstRev returns the lowest revision in the tail, or current+1 if the tail is empty.
func (t *tail) firstRev(current int64) int64 {
	if len(t.commits) == 0 {
		return current + 1
	}
	return t.commits[0].Rev
}

func (t *tail) append(c *Commit) {
	invariants.Equal("the tail has no gap", c.Rev, t.firstRev(c.Rev-1)+int64(len(t.commits)))
	t.commits = append(t.commits, c)
}

// addSize adds the size of a commit that is complete. append cannot do that, since rows are still
// added then. It returns the size.
func (t *tail) addSize(c *Commit) int64 {
	n := c.size()
	t.bytes += n
	t.pending += n
	return n
}

// commit returns the commit of a revision, or nil if the tail does not have it.
func (t *tail) commit(rev int64) *Commit {
	if len(t.commits) == 0 {
		return nil
	}
	i := rev - t.commits[0].Rev
	if i < 0 || i >= int64(len(t.commits)) {
		return nil
	}
	return t.commits[i]
}

// row returns the row with an ID, or nil if the tail does not have it. It may lack the tombstones of a large commit.
func (t *tail) row(id ID) *Row {
	c := t.commit(id.Rev())
	if c == nil {
		return nil
	}
	if i := c.keptBelow(id); i < len(c.Rows) && c.Rows[i].ID == id {
		return &c.Rows[i]
	}
	return nil
}

// unflushed returns the commits up to rev that are not in SQLite.
func (t *tail) unflushed(rev int64) []*Commit {
	if len(t.commits) == 0 {
		return nil
	}
	base := t.commits[0].Rev
	from, to := max(t.flushed+1-base, 0), rev+1-base
	if from >= to {
		return nil
	}
	return append([]*Commit(nil), t.commits[from:to]...)
}

// markFlushed records that all commits up to rev are in SQLite, and drops the oldest commits if the
// tail is too large. It always drops large commits, see deletionRuns.
func (t *tail) markFlushed(rev int64) {
	lastLarge := int64(0)
	for _, c := range t.unflushed(rev) {
		t.pending -= c.size()
		if c.IsLarge() {
			lastLarge = c.Rev
		}
	}
	t.flushed = rev
	t.trim(lastLarge, t.maxBytes)
}

// trim drops the commits up to rev, and further flushed ones while the tail has more than maxBytes.
func (t *tail) trim(rev, maxBytes int64) {
	n := 0
	for n < len(t.commits) && t.commits[n].Rev <= t.flushed {
		if t.commits[n].Rev > rev && t.bytes <= maxBytes {
			break
		}
		t.bytes -= t.commits[n].size()
		n++
	}
	if n == 0 {
		return
	}
	clear(t.commits[:n])
	t.commits = t.commits[n:]
	if cap(t.commits) > 1024 && len(t.commits) < cap(t.commits)/4 {
		t.commits = append([]*Commit(nil), t.commits...)
	}
}
