package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"limpet/archive"
	"limpet/cluster"
	"limpet/internal/crosssite"
	"limpet/internal/member/sharedbackup"
	"limpet/internal/platform"
	"limpet/internal/wait"
	"limpet/server/clientport"
	"limpet/server/datadir"
	"limpet/server/internal/backups"
	"limpet/server/internal/health"
	"limpet/server/internal/peercall"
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

// adminTimeout limits a request on the admin socket. A change may have to wait for an election.
const adminTimeout = 30 * time.Second

// The member's own limits are shorter, so that the client gets the answer before its timeout.
const changeTimeout, filesTimeout = adminTimeout * 2 / 3, adminTimeout * 5 / 6

// ErrOnlyMember means that a member cannot leave its cluster, since it is the only one.
var ErrOnlyMember = errors.New("this member is the only one of its cluster, so the data would be lost; to delete it, " +
	"stop the member and remove its data directory")

// adminServer answers on the admin socket, also while the member waits for its cluster.
type adminServer struct {
	*environment
	local   *cluster.Local
	backup  *backups.Runner
	health  *health.Monitor
	later   *laterParts
	console *consolePort
}

// serve serves the admin socket. If the file system has no sockets, the member runs without it.
func (a *adminServer) serve(dir string) {
	l, err := listenAdmin(a.cfg.Machine, dir)
	if err != nil {
		a.log.Warn("the admin socket is not open: commands such as limpet token rotate cannot reach this member",
			"error", err)
		return
	}
	rotate, finish := a.local.RotateToken, a.local.FinishRotation
	if a.cfg.Tokens == nil {
		noToken := func(context.Context) error {
			return errors.New("this member has no token to replace")
		}
		rotate, finish = noToken, noToken
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+reportPath, a.report)
	mux.HandleFunc("POST "+reportPath, serveTestWrite(a.local))
	mux.HandleFunc("GET "+settingsPath, a.settings)
	mux.HandleFunc("GET "+bugReportPath, a.bugReport)
	mux.HandleFunc("POST "+rotatePath, a.action(rotate))
	mux.HandleFunc("POST "+finishPath, a.action(finish))
	mux.HandleFunc("POST "+leavePath, a.action(a.later.leaveCluster))
	mux.HandleFunc("POST "+formPath, a.action(a.formEarly))
	mux.HandleFunc("POST "+keepPath, a.action(func(context.Context) error { return a.local.Site().Keep() }))
	mux.HandleFunc("POST "+rejoinPath, a.rejoin)
	mux.HandleFunc("GET "+sitePath, a.look)
	mux.HandleFunc("POST "+flushPath, a.action(a.later.flush))
	mux.HandleFunc("POST "+filesPath, a.storeFiles)
	mux.HandleFunc("POST "+sharePath, a.shareBackup)
	mux.HandleFunc("POST "+endPath, a.backupAction(changeTimeout, (*backups.Runner).End))
	mux.HandleFunc("POST "+undoPath, a.rollBackBackup)
	mux.HandleFunc("POST "+offPath, a.backupAction(changeTimeout, (*backups.Runner).Disable))
	mux.HandleFunc("POST "+acceptPath, a.backupAction(changeTimeout, (*backups.Runner).AcceptData))
	mux.HandleFunc("POST "+consolePath, a.consoleAccess)
	a.serveHTTP(l, crosssite.Guard{}.Wrap(mux)) // ssh can forward a port to a socket file
}

// listenAdmin opens the admin socket. The caller has locked the data directory, so a socket that is there belongs to no
// process any more.
func listenAdmin(machine Machine, dir string) (net.Listener, error) {
	file := filepath.Join(dir, datadir.AdminSocket)
	if machine != nil {
		return machine.Listen("unix", file)
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	address, done, err := adminSocketPath(dir)
	if err != nil {
		return nil, err
	}
	defer done()
	l, err := net.Listen("unix", address)
	if err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // address may be of a closed file by then
	return adminListener{l, file}, os.Chmod(file, 0o600)
}

// adminListener removes its socket when it is closed.
type adminListener struct {
	net.Listener
	file string
}

// Close implements net.Listener.
func (l adminListener) Close() error {
	_ = os.Remove(l.file) // else the next start removes it
	return l.Listener.Close()
}

// adminSocketPath returns a path of the admin socket that is short enough for the kernel. It is valid until
// done is called.
func adminSocketPath(dir string) (path string, done func(), err error) {
	path = filepath.Join(dir, datadir.AdminSocket)
	if len(path) <= clientport.MaxSocketPath {
		return path, func() {}, nil
	}
	short, done, err := platform.ShortPath(dir)
	return filepath.Join(short, datadir.AdminSocket), done, err
}

func (a *adminServer) report(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(a.local.Report(r.Context())) // an error means that the client has gone
}

// RunningSettings has settings with which a member has started.
type RunningSettings struct {
	Flags          map[string]string `json:"flags"` // those of Given
	ClientURLs     []string          `json:"listen_client_urls"`
	ClientHTTPURLs []string          `json:"listen_client_http_urls"`
}

func (a *adminServer) settings(w http.ResponseWriter, _ *http.Request) {
	running := RunningSettings{a.cfg.Given.Flags, a.cfg.ListenClientURLs, a.cfg.ListenClientHTTPURLs}
	_ = json.NewEncoder(w).Encode(running) // an error means that the client has gone
}

func (a *adminServer) bugReport(w http.ResponseWriter, r *http.Request) {
	_ = json.NewEncoder(w).Encode(a.health.BugReport(r.Context(), a.local)) // an error means that the client has gone
}

// action returns a handler that runs do, and then answers with the report of the cluster.
func (a *adminServer) action(do func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch err := do(r.Context()); {
		case errors.Is(err, ErrOnlyMember):
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
		case err != nil:
			http.Error(w, err.Error(), http.StatusConflict)
		default:
			a.report(w, r)
		}
	}
}

// formEarly founds the cluster without the members that are missing.
func (a *adminServer) formEarly(ctx context.Context) error {
	if err := a.local.FormEarly(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if wait.For(ctx.Done(), a.life.built) {
		return nil
	}
	a.local.WaitForAll()
	return fmt.Errorf("no cluster has formed: this member is waiting %s", a.local.WaitingFor())
}

// storeFiles takes the files of --backup-include, which the member itself may not read.
func (a *adminServer) storeFiles(w http.ResponseWriter, r *http.Request) {
	a.backupAction(filesTimeout, func(b *backups.Runner, ctx context.Context) error {
		sealed, err := io.ReadAll(http.MaxBytesReader(w, r.Body, archive.MaxBundleBytes))
		if err != nil {
			return err
		}
		version, err := strconv.ParseUint(r.URL.Query().Get("version"), 10, 64)
		if err != nil {
			return err
		}
		return b.StoreFiles(ctx, sealed, version)
	})(w, r)
}

type backupChange = func(*backups.Runner, context.Context) error

// backupAction is action for a change of the backup.
func (a *adminServer) backupAction(limit time.Duration, do backupChange) http.HandlerFunc {
	return a.action(func(ctx context.Context) error {
		if a.later.caughtUp() == nil {
			return peercall.ErrInNoCluster
		}

		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return do(a.backup, ctx)
	})
}

// shareBackup implements Admin.ShareBackup.
func (a *adminServer) shareBackup(w http.ResponseWriter, r *http.Request) {
	a.action(func(ctx context.Context) error {
		if a.later.caughtUp() != nil {
			return a.backup.Share(ctx, r.URL.Query()["flag"])
		}
		return backups.ErrCannotShare
	})(w, r)
}

// rollBackBackup implements Admin.RollBackBackup.
func (a *adminServer) rollBackBackup(w http.ResponseWriter, r *http.Request) {
	a.backupAction(changeTimeout, func(b *backups.Runner, ctx context.Context) error {
		var before sharedbackup.Settings
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAdminAnswer)).Decode(&before); err != nil {
			return err
		}
		return b.RollBack(ctx, before)
	})(w, r)
}
