package gateway

import "net/http"

// Beside is the former name of WithFallback.
//
// Deprecated: Use WithFallback.
func (g *Gateway) Beside(other http.Handler) http.Handler { return g.WithFallback(other) }
