package keyhistory

import "net/http"

// Beside is the former name of WithFallback.
//
// Deprecated: Use WithFallback.
func (h *Handler) Beside(other http.Handler) http.Handler { return h.WithFallback(other) }
