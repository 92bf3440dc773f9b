package pace

import (
	"sync"
	"time"
)

// maxNoteAge is how long a note counts. Without newer ones, it is unknown whether there still is work.
const maxNoteAge = 10 * time.Second

// Standstill measures for how long an index has not moved although it is behind another one. It may be used
// concurrently.
type Standstill struct {
	mu       sync.Mutex // guards the fields below
	index    uint64
	isBehind bool
	since    time.Time // of the first note with this index that was behind
	notedAt  time.Time
}

// Note records an index and the one that it should reach.
func (s *Standstill) Note(index, goal uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if !s.standsLocked(index) {
		s.since = now
	}
	s.index, s.isBehind, s.notedAt = index, index < goal, now
}

// At returns for how long the notes have shown a standstill at index.
func (s *Standstill) At(index uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.standsLocked(index) {
		return 0
	}
	return s.notedAt.Sub(s.since)
}

func (s *Standstill) standsLocked(index uint64) bool {
	return s.isBehind && index == s.index && time.Since(s.notedAt) < maxNoteAge
}
