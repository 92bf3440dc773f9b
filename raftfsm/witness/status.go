package witness

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"limpet/internal/crosssite"
	"limpet/internal/damage"
	"limpet/internal/shell"
	"limpet/internal/site"
	"limpet/raftfsm/witness/link"
)

// Status is the state of a witness, for people and scripts.
type Status struct {
	ID      string        `json:"id"`
	Name    string        `json:"name"`
	Cluster string        `json:"cluster,omitempty"`
	Version string        `json:"version"`
	Voter   bool          `json:"voter"`             // as a board has said since the start
	Waiting string        `json:"waiting,omitempty"` // why it cannot vote
	Boards  []BoardStatus `json:"boards"`

	TestWrite link.TestResults `json:"test_write,omitempty"` // only if the boards were tested for this status

	Term        uint64 `json:"term"`
	BaseIndex   uint64 `json:"base_index"` // it has the entries after this one
	LastIndex   uint64 `json:"last_index"`
	LogBytes    int64  `json:"log_bytes"`
	MaxLogBytes int64  `json:"max_log_bytes"` // less than configured if the disk has less room
	Overflowed  bool   `json:"overflowed"`
	DiskError   string `json:"disk_error,omitempty"`
	IsVolatile  bool   `json:"volatile,omitempty"` // see link.Volatile

	Damage *damage.Report `json:"damage,omitempty"` // nil if its disk has changed nothing

	SentBytes     int64 `json:"sent_bytes"` // since the start, with TLS and without TCP's headers
	ReceivedBytes int64 `json:"received_bytes"`
}

// BoardStatus is a board in a Status.
type BoardStatus struct {
	ID        string   `json:"id"`
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
	Connected bool     `json:"connected"`
}

// Status returns the current state.
func (w *Witness) Status() Status {
	own := w.voter.summary.Load()
	w.mu.Lock()
	s := Status{
		ID: strconv.FormatUint(own.ID, 16), Name: w.cfg.Name, Version: w.cfg.Version, Voter: w.info.Voter, Waiting: w.info.Waiting, Boards: []BoardStatus{},
		Term: own.Term, BaseIndex: own.Base.Index, LastIndex: own.last.Index, LogBytes: own.logBytes, MaxLogBytes: own.maxLogBytes, Overflowed: own.Overflowed,
		SentBytes: w.links.sent.Load(), ReceivedBytes: w.links.received.Load(), IsVolatile: w.volatile,
	}
	refusal := w.refusal
	w.mu.Unlock()
	s.Damage = w.damage.Summary().Report()
	if own.Cluster != 0 {
		s.Cluster = strconv.FormatUint(own.Cluster, 16)
	}
	if own.diskErr != nil {
		s.DiskError = own.diskErr.Error()
	}
	connected, failures := w.links.state()
	for _, b := range w.contacts.current.Load().Boards {
		isBoard := func(h link.Hello) bool { return h.ID == b.ID && (own.Cluster == 0 || h.Cluster == own.Cluster) }
		s.Boards = append(s.Boards, BoardStatus{strconv.FormatUint(b.ID, 16), b.Name, b.Addresses, slices.ContainsFunc(connected, isBoard)})
	}
	switch {
	case refusal != "":
		s.Waiting = "to be accepted: " + refusal
	case s.connectedBoards() > 0:
	case len(connected) > 0 && own.Cluster != 0 && connected[0].Cluster != own.Cluster:
		s.Waiting = fmt.Sprintf("for a node of cluster %x: %s belongs to cluster %x. %s",
			own.Cluster, connected[0].Name, connected[0].Cluster, site.NeedsEmptyLog)
	case len(connected) == 0 || s.Waiting == "":
		s.Waiting = strings.Join(append([]string{"for a node to answer"}, failures...), "; ")
	}
	if strings.HasSuffix(s.Waiting, site.NeedsEmptyLog) {
		s.Waiting += site.BeforeRejoinCommand + shell.Line("touch", site.WitnessRejoinFile(w.cfg.Dir, own.ID))
	}
	return s
}

func (s *Status) connectedBoards() (n int64) {
	for _, b := range s.Boards {
		n += oneIf(b.Connected)
	}
	return n
}

// Trouble returns why the witness cannot vote now; empty if it can.
func (s *Status) Trouble() string {
	switch {
	case s.DiskError != "":
		return "its disk fails: " + s.DiskError
	case s.Waiting != "":
		return "it is waiting " + s.Waiting
	case !s.Voter:
		return "it has no vote yet"
	}
	return ""
}

// Handler serves the status, the health and the metrics. Errors of writes mean that the client has gone.
func (w *Witness) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(out http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(out, "ok") })
	mux.HandleFunc("GET /status", func(out http.ResponseWriter, _ *http.Request) { writeJSON(out, http.StatusOK, w.Status()) })
	mux.HandleFunc("GET /health", func(out http.ResponseWriter, _ *http.Request) {
		s, code := w.Status(), http.StatusOK
		if s.Trouble() != "" {
			code = http.StatusServiceUnavailable
		}
		writeJSON(out, code, map[string]string{"health": strconv.FormatBool(s.Trouble() == ""), "reason": s.Trouble()}) // as a member
	})
	mux.HandleFunc("POST /status", onlyThisMachine(w.serveTestWrite))
	mux.HandleFunc("POST /turn", onlyThisMachine(w.turn.serveTry))
	mux.HandleFunc("DELETE /turn", onlyThisMachine(w.turn.serveEnd))
	mux.HandleFunc("GET /metrics", w.serveMetrics)
	return crosssite.Guard{Hosts: crosssite.MachineNames()}.Wrap(mux)
}

// onlyThisMachine returns a handler that refuses requests from other machines, and passes the rest to serve.
func onlyThisMachine(serve http.HandlerFunc) http.HandlerFunc {
	return func(out http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		from := net.ParseIP(host)
		here, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		if !from.IsLoopback() && (here == nil || !here.IP.Equal(from)) {
			http.Error(out, "limpet: send this request from the witness's machine", http.StatusForbidden)
			return
		}
		serve(out, r)
	}
}

func writeJSON(out http.ResponseWriter, code int, v any) {
	out.Header().Set("Content-Type", "application/json")
	out.WriteHeader(code)
	_ = json.NewEncoder(out).Encode(v)
}

// serveMetrics writes Prometheus' text format itself. With no labels there is nothing to escape, and the pages of
// Prometheus' library stay out of memory.
func (w *Witness) serveMetrics(out http.ResponseWriter, _ *http.Request) {
	s, history := w.Status(), w.damage.Summary()
	out.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	for _, m := range []struct {
		name, kind, help string
		value            int64
	}{
		{"voter", "gauge", "1 if the witness has its vote.", oneIf(s.Voter)},
		{"connected_boards", "gauge", "Nodes with which the witness is connected.", s.connectedBoards()},
		{"log_bytes", "gauge", "Size of the log.", s.LogBytes},
		{"max_log_bytes", "gauge", "Size limit of the log.", s.MaxLogBytes},
		{"overflowed", "gauge", "1 if entries were dropped that a node may need.", oneIf(s.Overflowed)},
		{"disk_error", "gauge", "1 while the disk fails.", oneIf(s.DiskError != "")},
		{"damage_found_total", "counter", "Times that this disk has corrupted or lost data.", int64(history.Found)},
		{"damage_repaired_total", "counter", "How many cases of corrupted or lost data are repaired.",
			int64(history.Repaired)},
		{"sent_bytes_total", "counter", "Bytes sent to nodes.", s.SentBytes},
		{"received_bytes_total", "counter", "Bytes received from nodes.", s.ReceivedBytes},
	} {
		_, _ = fmt.Fprintf(out, "# HELP %[1]s %[2]s\n# TYPE %[1]s %[3]s\n%[1]s %[4]d\n", "limpet_witness_self_"+m.name, m.help, m.kind, m.value)
	}
}

func oneIf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
