package sqlstore

import (
	"cmp"
	"slices"
)

// changeIDs has the ID of a change, and that of the version which it replaced; 0 if there was none.
type changeIDs struct {
	key          string
	id, previous ID
}

// changeSearch collects changes from the entries of the key index.
type changeSearch struct {
	limit  int
	oldest bool // the limit keeps the oldest changes
	floor  int64
	// ids has the changes that are still wanted. It narrows each time that the limit drops some.
	ids idRange

	found   []changeIDs
	dropped bool
}

// findChanges returns the IDs of the changes in ascending order, and whether the limit has left some out.
func (v View) findChanges(c ChangesOptions, floor int64) (found []changeIDs, dropped bool) {
	search := changeSearch{
		limit: c.Limit, oldest: c.Oldest, floor: floor,
		ids: idRange{max(c.After+1, MakeID(c.From, 0)), MakeID(v.rev+1, 0)},
	}
	if c.Before != 0 {
		search.ids.to = min(search.ids.to, c.Before)
	}

	if keys, ok := v.s.mem.recentKeys(c.Span, search.ids); ok {
		for _, key := range keys {
			search.addSpan(&v.s.mem, Span{Key: key, Single: true}, c.Match)
		}
	} else {
		search.addSpan(&v.s.mem, c.Span, c.Match)
	}
	search.applyLimit()
	return search.found, search.dropped
}

const (
	// maxRecentRows bounds the rows that recentKeys reads under mu.
	maxRecentRows = 4096
	// keysPerSearch is how many keys a walk of the index passes in the time that the search for one key takes.
	keysPerSearch = 16
)

// recentKeys returns the keys of span that have changed within ids. ok is false if the tail lacks some of these
// changes, or if it is faster to walk all keys of the span.
func (m *memState) recentKeys(span Span, ids idRange) (keys []string, ok bool) {
	cost := m.searchCost(span, ids.from, (ids.to - 1).Rev())
	if cost.rows > maxRecentRows || cost.rows*keysPerSearch > cost.keys {
		return nil, false
	}

	m.mu.RLock()
	defer m.mu.RUnlock()
	if ids.from.Rev() < m.floor.Load() { // cost has not counted these rows
		return nil, false
	}
	for rev := ids.from.Rev(); MakeID(rev, 0) < ids.to; rev++ {
		c := m.tail.commit(rev)
		if c == nil || c.IsLarge() {
			return nil, false
		}
		for i := range c.Rows {
			if span.Contains(c.Rows[i].Key) {
				keys = append(keys, c.Rows[i].Key)
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), true
}

// addSpan adds the changes of the keys in span that match selects.
func (s *changeSearch) addSpan(m *memState, span Span, match Match) {
	for from, isFull := span.Key, true; isFull; {
		isFull = false
		m.eachEntry(from, func(key []byte, e *entry) bool {
			if !span.Contains(stringOf(key)) {
				return false
			}
			if len(s.found) > 2*s.limit { // this bounds the memory; the sorting must not hold mu
				from, isFull = string(key), true
				return false
			}
			if e.head.id >= s.ids.from && match.selects(key) {
				s.add(key, e.ids)
			}
			return true
		})
		if isFull {
			s.applyLimit()
		}
	}
}

// add adds the wanted versions of a key. It adds at most one more than the limit, which shows that there are more.
func (s *changeSearch) add(key []byte, all idList) {
	if oldest, _, _ := all.at(0); oldest.id() >= s.ids.to {
		return
	}
	ids := all[len(all.compacted(s.floor)):].below(s.ids.to)
	begin := len(ids.below(s.ids.from))
	if begin == len(ids) {
		return
	}

	if !s.oldest {
		older := ids
		for n := 0; n <= s.limit && len(older) > begin; n++ {
			_, older = older.last()
		}
		begin = len(older)
	}

	previous, _ := ids[:begin].last()
	name, end := string(key), len(s.found)+s.limit+1
	for id := range ids[begin:].all() {
		s.found = append(s.found, changeIDs{key: name, id: id.id(), previous: ID(max(previous, 0))})
		previous = id
		if len(s.found) == end {
			break
		}
	}
}

func (s *changeSearch) applyLimit() {
	slices.SortFunc(s.found, func(a, b changeIDs) int { return cmp.Compare(a.id, b.id) })
	n := len(s.found)
	if n <= s.limit {
		return
	}

	s.dropped = true
	if s.oldest {
		s.ids.to, s.found = s.found[s.limit].id, s.found[:s.limit]
		return
	}
	s.found = append(s.found[:0], s.found[n-s.limit:]...)
	s.ids.from = s.found[0].id
}
