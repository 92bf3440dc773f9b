package watch

import "limpet/sqlstore"

// Jumped is the former name of DatabaseReplaced.
//
// Deprecated: Use DatabaseReplaced.
func (h *Hub) Jumped() { h.DatabaseReplaced() }

// Before returns e.Prev.
//
// Deprecated: Use Event.Prev, which is always set.
func (s *Stream) Before(e *Event) (*sqlstore.Row, error) { return e.Prev, nil }
