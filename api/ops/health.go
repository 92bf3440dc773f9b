package ops

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
)

// Health answers health checks with the help of the member's functions. All must be set and safe for
// concurrent use.
type Health struct {
	Alarms    func() []*pb.AlarmMember
	HasLeader func() bool
	Learner   func() bool
	// Disk returns an error while the database cannot be written.
	Disk func() error
	// Read tries a read, linearizable or of this member alone.
	Read func(ctx context.Context, serializable bool) error

	Logger  *slog.Logger
	Metrics *Metrics
}

// serveHealth answers as etcd always has: with a JSON object whose field health is the string "true" or
// "false".
func (h *Health) serveHealth(w http.ResponseWriter, r *http.Request) {
	if !onlyGet(w, r) {
		return
	}
	query := r.URL.Query()
	reason := h.healthProblem(r.Context(), query["exclude"], query.Get("serializable") == "true")
	body, _ := json.Marshal(struct { // two strings cannot fail to marshal
		Health string `json:"health"`
		Reason string `json:"reason"`
	}{fmt.Sprint(reason == ""), reason})
	if reason != "" {
		h.Metrics.HealthFailures.Inc()
		h.Logger.Warn("/health answers false", "reason", reason)
		http.Error(w, string(body), http.StatusServiceUnavailable)
		return
	}
	h.Metrics.HealthSuccess.Inc()
	_, _ = w.Write(body)
}

// healthProblem returns why /health answers false, or "".
func (h *Health) healthProblem(ctx context.Context, exclude []string, serializable bool) string {
	for _, a := range h.Alarms() {
		if !slices.Contains(exclude, a.Alarm.String()) {
			return "ALARM " + a.Alarm.String()
		}
	}
	if !serializable && !h.HasLeader() {
		return "RAFT NO LEADER"
	}
	if err := h.Read(ctx, serializable); err != nil {
		return "RANGE ERROR:" + status.Convert(err).Message()
	}
	return ""
}

type check struct {
	name string
	run  func(ctx context.Context) error
}

// live returns the checks of /livez: if one fails, the process should be restarted.
func (h *Health) live() []check {
	return []check{{"serializable_read", h.serializableRead}}
}

// ready returns the checks of /readyz: if one fails, clients should use another member.
func (h *Health) ready() []check {
	return []check{
		{"data_corruption", h.noCorruption},
		{"serializable_read", h.serializableRead},
		{"linearizable_read", func(ctx context.Context) error { return h.read(ctx, false) }},
		{"non_learner", func(context.Context) error {
			if h.Learner() {
				return errors.New("not supported for learner")
			}
			return nil
		}},
		// Only limpet has this check: soon after the disk fails, nothing works any more.
		{"disk", func(context.Context) error { return h.Disk() }},
	}
}

func (h *Health) serializableRead(ctx context.Context) error { return h.read(ctx, true) }

func (h *Health) read(ctx context.Context, serializable bool) error {
	if err := h.Read(ctx, serializable); err != nil {
		return errors.New(status.Convert(err).Message())
	}
	return nil
}

func (h *Health) noCorruption(context.Context) error {
	if slices.ContainsFunc(h.Alarms(), func(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_CORRUPT }) {
		return errors.New("alarm activated: CORRUPT")
	}
	return nil
}

// addChecks serves /kind, which runs all checks, and /kind/check for each of them.
func (h *Health) addChecks(mux *http.ServeMux, kind string, checks []check) {
	mux.HandleFunc("/"+kind, func(w http.ResponseWriter, r *http.Request) {
		exclude := r.URL.Query()["exclude"]
		isExcluded := func(c check) bool { return slices.Contains(exclude, c.name) }
		chosen := slices.DeleteFunc(slices.Clone(checks), isExcluded)
		h.serveChecks(w, r, kind, chosen)
	})
	for _, c := range checks {
		mux.HandleFunc("/"+kind+"/"+c.name, func(w http.ResponseWriter, r *http.Request) {
			h.serveChecks(w, r, kind, []check{c})
		})
	}
}

func (h *Health) serveChecks(w http.ResponseWriter, r *http.Request, kind string, checks []check) {
	if !onlyGet(w, r) {
		return
	}
	var report bytes.Buffer
	failed := false
	for _, c := range checks {
		err := c.run(r.Context())
		h.Metrics.check(kind, c.name, err)
		if err != nil {
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: %v\n", c.name, err)
		} else {
			fmt.Fprintf(&report, "[+]%s ok\n", c.name)
		}
	}
	if failed {
		h.Logger.Warn("health check failed", "path", r.URL.Path, "report", report.String())
		http.Error(w, report.String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		_, _ = w.Write(report.Bytes())
	}
	_, _ = w.Write([]byte("ok\n"))
}

func onlyGet(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet {
		return true
	}
	w.Header().Set("Allow", http.MethodGet)
	http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
	return false
}
