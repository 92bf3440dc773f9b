package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"limpet/cluster"
	"limpet/cluster/report"
	"limpet/internal/crosssite"
	"limpet/internal/wait"
	"limpet/server/backups"
	"limpet/server/health"
	"limpet/server/settings"
)

// Requests on the admin socket, a file in the data directory with mode 0600. Whoever may use it may also read the
// token, so users and roles do not apply.
const (
	rotatePath = "/token/rotate"
	finishPath = "/token/finish"
	leavePath  = "/member/leave"
	formPath   = "/member/found"
	keepPath   = "/member/keep"
	rejoinPath = "/member/rejoin"
	turnPath   = "/member/turn"
	sitePath   = "/site"
	reportPath = "/cluster"
	flushPath  = "/flush"
	filesPath  = "/backup/files"
	endPath    = "/backup/end"
	undoPath   = "/backup/rollback"
	offPath    = "/backup/disable"
	sharePath  = "/backup/share"
	acceptPath = "/backup/accept"

	consolePath   = "/console"
	settingsPath  = "/settings"
	bugReportPath = "/bug-report"
)

// requestTimeout limits a request on the admin socket. A change may have to wait for an election.
const requestTimeout = 30 * time.Second

// The member's own limits are shorter, so that the client gets the answer before its timeout.
const changeTimeout, filesTimeout = requestTimeout * 2 / 3, requestTimeout * 5 / 6

// ErrOnlyMember means that a member cannot leave its cluster, since it is the only one.
var ErrOnlyMember = errors.New("this member is the only one of its cluster, so the data would be lost; to delete it, " +
	"stop the member and remove its data directory")

// Server answers on the admin socket, also while the member waits for its cluster. All fields must be set.
type Server struct {
	Settings *settings.Start
	Local    *cluster.Local
	Backup   *backups.Runner
	Health   *health.Monitor

	Console func() (*ConsoleAccess, error)
	// Leave removes the member from its cluster for good. Flush writes what it has in memory to its database.
	Leave, Flush func(context.Context) error
	// TryTurn and EndTurn are those of cluster.Member.
	TryTurn func(_ context.Context, limit time.Duration) (holder string, _ error)
	EndTurn func(context.Context) error
	// Fail makes the member stop.
	Fail func(error)

	// InCluster is closed when the member belongs to a cluster, and has opened its data.
	InCluster <-chan struct{}
	// IsCaughtUp reports whether it has applied everything that was committed before it started.
	IsCaughtUp func() bool
}

// Handler returns the handler of all requests.
func (a *Server) Handler() http.Handler {
	rotate, finish := a.Local.RotateToken, a.Local.FinishRotation
	if a.Settings.Tokens == nil {
		noToken := func(context.Context) error {
			return errors.New("this member has no token to replace")
		}
		rotate, finish = noToken, noToken
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+reportPath, ServeReport(a.Local.Report))
	mux.HandleFunc("POST "+reportPath, ServeReport(a.Local.TestWrite))
	mux.HandleFunc("GET "+settingsPath, a.settings)
	mux.HandleFunc("GET "+bugReportPath, a.bugReport)
	mux.HandleFunc("POST "+rotatePath, a.action(rotate))
	mux.HandleFunc("POST "+finishPath, a.action(finish))
	mux.HandleFunc("POST "+leavePath, a.action(a.Leave))
	mux.HandleFunc("POST "+formPath, a.action(a.formEarly))
	mux.HandleFunc("POST "+keepPath, a.action(func(context.Context) error { return a.Local.Site().Keep() }))
	mux.HandleFunc("POST "+rejoinPath, a.rejoin)
	mux.HandleFunc("POST "+turnPath, a.tryTurn)
	mux.HandleFunc("DELETE "+turnPath, a.endTurn)
	mux.HandleFunc("GET "+sitePath, a.look)
	mux.HandleFunc("POST "+flushPath, a.action(a.Flush))
	mux.HandleFunc("POST "+filesPath, a.storeFiles)
	mux.HandleFunc("POST "+sharePath, a.shareBackup)
	mux.HandleFunc("POST "+endPath, a.backupAction(changeTimeout, a.Backup.End))
	mux.HandleFunc("POST "+undoPath, a.rollBackBackup)
	mux.HandleFunc("POST "+offPath, a.backupAction(changeTimeout, a.Backup.Disable))
	mux.HandleFunc("POST "+acceptPath, a.backupAction(changeTimeout, a.Backup.AcceptData))
	mux.HandleFunc("POST "+consolePath, a.consoleAccess)
	return crosssite.Guard{}.Wrap(mux) // ssh can forward a port to a socket file
}

// ServeReport returns a handler that answers with a report of the cluster.
func ServeReport(report func(context.Context) *report.Report) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(report(r.Context())) // an error means that the client has gone
	}
}

// RunningSettings has settings with which a member has started.
type RunningSettings struct {
	Flags          map[string]string `json:"flags"` // those of Config.Given
	ClientURLs     []string          `json:"listen_client_urls"`
	ClientHTTPURLs []string          `json:"listen_client_http_urls"`
	Digests        map[string]string `json:"digests"` // those of Config.Given; v0.11.0 has none
}

func (a *Server) settings(w http.ResponseWriter, _ *http.Request) {
	running := RunningSettings{
		Flags: a.Settings.Given.Flags, Digests: a.Settings.Given.Digests,
		ClientURLs: a.Settings.ListenClientURLs, ClientHTTPURLs: a.Settings.ListenClientHTTPURLs,
	}
	_ = json.NewEncoder(w).Encode(running) // an error means that the client has gone
}

func (a *Server) bugReport(w http.ResponseWriter, r *http.Request) {
	_ = json.NewEncoder(w).Encode(a.Health.BugReport(r.Context(), a.Local)) // an error means that the client has gone
}

// action returns a handler that runs do, and then answers with the report of the cluster.
func (a *Server) action(do func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch err := do(r.Context()); {
		case errors.Is(err, ErrOnlyMember):
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
		case err != nil:
			http.Error(w, err.Error(), http.StatusConflict)
		default:
			ServeReport(a.Local.Report)(w, r)
		}
	}
}

// formEarly founds the cluster without the members that are missing.
func (a *Server) formEarly(ctx context.Context) error {
	if err := a.Local.FormEarly(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if wait.For(ctx.Done(), a.InCluster) {
		return nil
	}
	a.Local.WaitForAll()
	return fmt.Errorf("no cluster has formed: this member is waiting %s", a.Local.WaitingFor())
}
