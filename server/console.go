package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/api/console"
	"limpet/api/ops"
	"limpet/backup"
	"limpet/cluster"
	"limpet/internal/crosssite"
	"limpet/internal/member/settings"
	"limpet/server/clientport"
	"limpet/trust"
)

// newConsole returns nil if the console is off.
func (s *services) newConsole() *console.Console {
	if !s.env.cfg.UI {
		return nil
	}
	cfg := console.Config{
		API: s.api, Node: s.replica.node, Store: s.state.store, Hub: s.state.hub, Metrics: s.env.metrics,
		Wear:   s.env.wear,
		Report: s.state.local.Report, Name: func() string { return s.state.local.Hello().Name },
		AskCurves: s.askCurves,
		Snapshots: settings.SnapshotDir(&s.env.cfg.Config),
		Hosts:     consoleHosts(s.env.cfg), Writable: s.env.cfg.UIWritable, Logger: s.env.log.Logger,
	}
	// Config.Validate returns the error
	if schedule, _ := backup.ParseSchedule(s.env.cfg.Snapshots.Schedule); schedule != nil {
		cfg.SnapshotSchedule = s.env.cfg.Snapshots.Schedule
	}
	own := strings.Fields(settings.ConsoleURL(&s.env.cfg.Config))
	for _, text := range slices.Concat(s.env.cfg.ListenClientURLs, s.env.cfg.ListenClientHTTPURLs, own) {
		if u, err := url.Parse(text); err == nil && !clientport.IsSocket(u) && (u.Hostname() == "" || net.ParseIP(u.Hostname()).IsUnspecified()) {
			cfg.OpenPorts = append(cfg.OpenPorts, u.Port())
		}
	}
	return console.New(cfg)
}

// curvesMethod describes the call with which the console of another member gets the points of its charts.
func curvesMethod(built *builtServices) grpc.MethodDesc {
	return cluster.Method("Curves", func(context.Context, *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
		s := built.Load()
		if s == nil || s.console == nil {
			return nil, errors.New("the console of this member is off")
		}
		curves, err := s.console.Curves()
		return wrapperspb.Bytes(curves), err
	})
}

func (s *services) askCurves(ctx context.Context, member uint64) ([]byte, error) {
	answer := new(wrapperspb.BytesValue)
	err := s.state.local.Call(ctx, member, "Curves", wrapperspb.Bytes(nil), answer)
	return answer.Value, err
}

// consoleHosts returns the names of this member that no stranger controls: those that an operator has given, and the
// hostname, also in the domains that are reserved for local networks.
func consoleHosts(c *settings.Start) []string {
	hosts := slices.Concat(c.UIHosts, c.HostWhitelist, crosssite.MachineNames())
	for _, text := range c.AdvertiseClientURLs {
		if u, err := url.Parse(text); err == nil {
			hosts = append(hosts, u.Host)
		}
	}
	return hosts
}

// confineBrowsers lets a certificate for browsers reach only the console. A browser also presents it for the requests of
// other sites, which the API would carry out.
func confineBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isConsole := r.URL.Path == "/" || strings.HasPrefix(r.URL.Path+"/", ops.ConsolePath)
		if !isConsole && r.TLS != nil && slices.ContainsFunc(r.TLS.PeerCertificates, trust.IsForBrowser) {
			http.Error(w, "limpet: a certificate that was issued with --browser is valid only for the "+
				"console, at "+ops.ConsolePath, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
