package sqlstore

import (
	"iter"
	"math"
)

// leasePieceBytes bounds a piece of the keys of a lease, and so the time for which mu is locked.
const leasePieceBytes = indexChunk * RowOverhead

// LeaseKeys returns the keys that are attached to a lease in the newest applied state, in their order.
func (s *Store) LeaseKeys(lease int64) []string { return s.mem.firstLeaseKeys(lease, "", math.MaxInt) }

// LeaseKeyPieces returns the same keys, a few at a time. No piece is empty. Commands may be applied between two pieces.
func (s *Store) LeaseKeyPieces(lease int64) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		for from := ""; ; {
			keys := s.mem.firstLeaseKeys(lease, from, leasePieceBytes)
			if len(keys) == 0 || !yield(keys) {
				return
			}
			from = keys[len(keys)-1] + "\x00"
		}
	}
}

// FirstLeaseKey returns the first key of a lease that is not below from.
func (s *Store) FirstLeaseKey(lease int64, from string) (key string, ok bool) {
	keys := s.mem.firstLeaseKeys(lease, from, 1)
	if len(keys) == 0 {
		return "", false
	}
	return keys[0], true
}

// LeaseHasKeys reports whether any key is attached to a lease.
func (s *Store) LeaseHasKeys(lease int64) bool { return len(s.mem.firstLeaseKeys(lease, "", 1)) > 0 }

// firstLeaseKeys returns the keys of a lease that are not below from, until they have taken room bytes.
func (m *memState) firstLeaseKeys(lease int64, from string, room int) (keys []string) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	m.index.ascendLease(lease, from, func(key []byte) bool {
		keys = append(keys, string(key))
		room -= RowOverhead + len(key)
		return room > 0
	})
	return keys
}
