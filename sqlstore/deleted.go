package sqlstore

// Deleted returns the first keys in span that are deleted now, and whose last value the history still has: at most
// limit, in their order. It reads only the key index.
func (s *Store) Deleted(span Span, limit int) (keys []string) {
	for from, more := span.Key, true; more; {
		more = false
		n, floor, rev := 0, s.floor.Load(), s.current.Load()
		s.mu.RLock()
		s.index.ascend(from, func(key string, e *entry) bool {
			if !span.Contains(key) || len(keys) == limit {
				return false
			}
			if n++; n > indexChunk {
				from, more = key, true
				return false
			}
			if last := e.head.signedID(); last.tombstone() && last.id().Rev() > floor && last.id().Rev() <= rev {
				keys = append(keys, key)
			}
			return true
		})
		s.mu.RUnlock()
	}
	return keys
}
