package watch

// Jumped is the former name of DatabaseReplaced.
//
// Deprecated: Use DatabaseReplaced.
func (h *Hub) Jumped() { h.DatabaseReplaced() }
