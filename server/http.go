package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"limpet/api/ops"
	"limpet/internal/crosssite"
	"limpet/server/clientport"
)

// openHTTP starts to serve HTTP. Until the services are built, it only says what the member waits for.
func (s *Server) openHTTP(context.Context) error {
	report := func(ctx context.Context) any { return s.local.Report(ctx) }
	early := ops.Early(s.local.WaitingFor, report)
	if s.metricsPort != nil {
		_ = s.metricsPort.GRPC.Close() // refuses gRPC
		metrics := s.addHandler(early, func() http.Handler { return ops.MetricsHandler(s.health) })
		s.serveHTTP(s.metricsPort.HTTP, s.refuseOtherSites(metrics))
	}
	all := func() http.Handler {
		var h http.Handler = ops.Handler(s.health, report, s.cfg.Pprof, ops.Who{Root: s.api.RootHTTP, Known: s.api.KnownHTTP})
		h = s.historyHandler().WithFallback(h)
		h = s.withWear(h)
		if s.console != nil {
			h = s.console.WithFallback(h)
		}
		if s.cfg.V2 {
			h = s.v2Handler().WithFallback(h)
		}
		if s.gateway == nil {
			return h
		}
		return s.gateway.WithFallback(h)
	}
	s.serveHTTP(s.httpPort.HTTP, s.guardClientHTTP(s.addHandler(early, all)))
	if s.httpPort != s.clientPort {
		_ = s.httpPort.GRPC.Close() // each port refuses the protocol of the other
		_ = s.clientPort.HTTP.Close()
	}
	return nil
}

// httpAccess returns which web pages and host names may use clients' HTTP.
func (c *Config) httpAccess() *ops.Access {
	return &ops.Access{Origins: c.CORS, Hosts: c.HostWhitelist, OnlyPrograms: len(c.CORS) == 0}
}

// guardClientHTTP returns the handler of the client port. The console refuses other sites by itself, also those in
// --cors, and explains that on a page of its own.
func (s *Server) guardClientHTTP(pages *startupHandler) http.Handler {
	inner := confineBrowsers(s.cfg.httpAccess().Guard(pages))
	guarded := s.refuseOtherSites(inner)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasConsole := s.cfg.UI && pages.ready.Load()
		if hasConsole && strings.HasPrefix(r.URL.Path, ops.ConsolePath) {
			inner.ServeHTTP(w, r)
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// refuseOtherSites returns a handler that calls next, unless a browser has sent the request for another site.
func (s *Server) refuseOtherSites(next http.Handler) http.Handler {
	guard := crosssite.Guard{
		Origins:    s.cfg.CORS,
		OriginHint: "To allow a site, start the member with its origin in --cors.",
		Hosts:      s.cfg.consoleHosts(),
		HostHint:   "Or start the member with this name in --ui-hosts.",
	}
	if s.cfg.UI {
		guard.Entries = []string{"/", strings.TrimSuffix(ops.ConsolePath, "/"), ops.ConsolePath}
	}
	return guard.Wrap(next)
}

// startupHandler serves before until finish, and then what build returns.
type startupHandler struct {
	before http.Handler
	build  func() http.Handler

	ready        atomic.Bool // true once http.Handler is set
	http.Handler             // from build
}

func (s *Server) addHandler(before http.Handler, build func() http.Handler) *startupHandler {
	h := &startupHandler{before: before, build: build}
	s.handlers = append(s.handlers, h)
	return h
}

func (h *startupHandler) finish() {
	h.Handler = h.build()
	h.ready.Store(true)
}

// ServeHTTP implements http.Handler.
func (h *startupHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.ready.Load() {
		h.Handler.ServeHTTP(w, r)
		return
	}
	h.before.ServeHTTP(w, r)
}

func (s *Server) serveHTTP(l net.Listener, h http.Handler) {
	srv := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: clientport.HelloTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    1 << 20,
		ErrorLog:          log.New(httpLog{s.log}, "", 0),
	}
	s.httpServers = append(s.httpServers, srv)
	// Owner: Server; ends when Stop closes srv.
	s.wg.Go(func() {
		if err := srv.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.fail(fmt.Errorf("serve HTTP: %w", err))
		}
	})
}

// httpLog writes the log of net/http. It has level debug, since most lines are about mistakes of clients. A panic
// of a handler is an error.
type httpLog struct{ log *slog.Logger }

// Write implements io.Writer.
func (l httpLog) Write(line []byte) (int, error) {
	level := slog.LevelDebug
	if bytes.HasPrefix(line, []byte("http: panic")) {
		level = slog.LevelError
	}
	l.log.Log(context.Background(), level, string(bytes.TrimSpace(line)))
	return len(line), nil
}
