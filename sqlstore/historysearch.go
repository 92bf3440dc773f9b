package sqlstore

import "errors"

// A scan of the history reads the changes of all keys. The key index names the changes of a span, but each search
// walks all keys of that span, and each row may then cost a page. So History begins with a scan, and changes to the
// index when it has seen that few rows are wanted.
const (
	// probeRows is how many rows a scan reads between two such decisions.
	probeRows = 128
	// rowsPerPage is how many rows a scan reads in the time that one scattered row takes.
	rowsPerPage = 8
	// keysPerRow is how many keys a search may walk for each row that it saves a scan.
	keysPerRow = 4
)

// searchCost has what is known before a scan about the cost of the two ways.
type searchCost struct {
	keys int64 // of the span, at most
	rows int64 // of all keys, in the revisions that are asked for
}

func (m *memState) searchCost(span Span, from ID, to int64) searchCost {
	end := span.End
	if span.Single {
		end = span.Key + "\x00"
	}

	m.mu.RLock()
	defer m.mu.RUnlock()
	return searchCost{
		keys: int64(m.index.entries.MostBetween(span.Key, end)),
		rows: m.index.ids.between(from, MakeID(to+1, 0)),
	}
}

// prefersIndex reports whether a scan should end, after it has read some rows and put those of the span into part.
func (c searchCost) prefersIndex(part *historyPart, scanned int64) bool {
	found := int64(part.rows)
	if scanned == 0 || scanned%probeRows != 0 || found*rowsPerPage >= scanned {
		return false
	}

	saved := c.rows - scanned
	if found > 0 { // one search fills one part
		saved = min(saved, scanned*historyRows/found, scanned*historyBytes/part.bytes)
	}
	return saved > probeRows && c.keys < keysPerRow*saved
}

// addFromIndex fills a part with the changes from part.next up to revision to, which must be in the file.
func (s *Store) addFromIndex(part *historyPart, to int64) error {
	oldest := View{s: s, rev: part.next.Rev()}
	search := ChangesOptions{Span: part.span, After: part.next - 1, Limit: historyRows + 1, Oldest: true}
	changes, _ := View{s: s, rev: to}.findChanges(search, s.Floor())

	want := make([]rowRequest, min(len(changes), historyRows))
	for i := range want {
		want[i] = rowRequest{changes[i].id, changes[i].key, i}
	}
	err := oldest.deliver(make([]*Row, len(want)), want, historyBytes, part.add)
	if errors.Is(err, errStop) {
		return nil
	}
	if err != nil {
		return err
	}

	part.next = MakeID(to+1, 0)
	if len(changes) > historyRows {
		part.endBefore(changes[historyRows].id)
	}
	return nil
}
