package v2

import "net/http"

// Face is the former name of Handler.
//
// Deprecated: Use Handler.
type Face = Handler

// Beside is the former name of WithFallback.
//
// Deprecated: Use WithFallback.
func (h *Handler) Beside(other http.Handler) http.Handler { return h.WithFallback(other) }
