package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"syscall"

	"limpet/cluster/report"
	"limpet/server/bugreport"
	"limpet/server/datadir"
	"limpet/server/settings"
	"limpet/server/sharedbackup"
)

// ErrUnknownRequest means that the member runs an earlier release than the command.
var ErrUnknownRequest = errors.New("the running member is too old for this command: restart it with this program")

// Admin sends requests to the member that runs with a data directory on this machine.
type Admin struct {
	dir     string
	machine settings.Machine // nil except in tests
}

// Of returns an Admin for the member that runs with dir.
func Of(dir string) *Admin { return &Admin{dir: dir} }

// On returns an Admin that connects through a simulated machine. With nil, it uses the kernel's sockets.
func (a *Admin) On(machine settings.Machine) *Admin { return &Admin{dir: a.dir, machine: machine} }

// RotateToken starts to replace the cluster's token.
func (a *Admin) RotateToken(ctx context.Context) (*report.Report, error) {
	return call[*report.Report](ctx, a, http.MethodPost, rotatePath, nil)
}

// FinishRotation makes the cluster stop trusting the old token.
func (a *Admin) FinishRotation(ctx context.Context) (*report.Report, error) {
	return call[*report.Report](ctx, a, http.MethodPost, finishPath, nil)
}

// Leave removes the member from its cluster for good. It returns ErrOnlyMember if there is no other member.
func (a *Admin) Leave(ctx context.Context) error {
	err := a.post(ctx, leavePath, nil)
	if err == nil || errors.Is(err, ErrOnlyMember) {
		return err
	}
	if id, idErr := datadir.ReadIdentity(a.dir); idErr == nil && id.Removed {
		return nil // the member has stopped before it could answer
	}
	return err
}

// Found makes a member that waits for others found the cluster without those that are missing.
func (a *Admin) Found(ctx context.Context) (*report.Report, error) {
	return call[*report.Report](ctx, a, http.MethodPost, formPath, nil)
}

// Keep lets a member serve that has yielded to another cluster of its site.
func (a *Admin) Keep(ctx context.Context) error {
	return a.post(ctx, keepPath, nil)
}

// Report returns the state of the cluster as the member sees it.
func (a *Admin) Report(ctx context.Context) (*report.Report, error) {
	return call[*report.Report](ctx, a, http.MethodGet, reportPath, nil)
}

// TestWrite is Report after a write that changes no revision.
func (a *Admin) TestWrite(ctx context.Context) (*report.Report, error) {
	return call[*report.Report](ctx, a, http.MethodPost, reportPath, nil)
}

// Settings returns the settings with which the member has started.
func (a *Admin) Settings(ctx context.Context) (running RunningSettings, err error) {
	return call[RunningSettings](ctx, a, http.MethodGet, settingsPath, nil)
}

// BugReport returns what each member adds to a bug report.
func (a *Admin) BugReport(ctx context.Context) (parts []bugreport.Part, err error) {
	return call[[]bugreport.Part](ctx, a, http.MethodGet, bugReportPath, nil)
}

// Flush makes the member write everything that it has in memory to its database. If no member runs with the
// directory, runs is false.
func (a *Admin) Flush(ctx context.Context) (runs bool, err error) {
	err = a.post(ctx, flushPath, nil)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return false, nil
	}
	return true, err
}

// BackUpFiles makes the member ship the results of backup.Bundle.Seal.
func (a *Admin) BackUpFiles(ctx context.Context, sealed []byte, version uint64) error {
	return a.post(ctx, fmt.Sprintf("%s?version=%d", filesPath, version), sealed)
}

// ShareBackup makes all members use the backup settings of this one, with the keys of its bucket. With the names of
// flags, it changes only those, and only if the cluster shares its settings already.
func (a *Admin) ShareBackup(ctx context.Context, flags ...string) error {
	return a.post(ctx, sharePath+"?"+url.Values{"flag": flags}.Encode(), nil)
}

// RollBackBackup gives the cluster the backup settings that it had before an edit of flags. It does nothing if an
// order has come since.
func (a *Admin) RollBackBackup(ctx context.Context, before sharedbackup.Settings) error {
	return a.postJSON(ctx, undoPath, before)
}

// EndBackup makes the cluster forget its continuous backup. It fails while a member has --backup.
func (a *Admin) EndBackup(ctx context.Context) error {
	return a.post(ctx, endPath, nil)
}

// DisableBackup ends the continuous backup, also on members that have --backup. They follow within seconds.
func (a *Admin) DisableBackup(ctx context.Context) error {
	return a.post(ctx, offPath, nil)
}

// AcceptData ends the findings data-older and second-writer of the member.
func (a *Admin) AcceptData(ctx context.Context) error {
	return a.post(ctx, acceptPath, nil)
}

// post requests a change, and ignores the report in the answer.
func (a *Admin) post(ctx context.Context, path string, content []byte) error {
	_, err := call[report.Report](ctx, a, http.MethodPost, path, content)
	return err
}

// postJSON is post with request as JSON.
func (a *Admin) postJSON(ctx context.Context, path string, request any) error {
	content, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return a.post(ctx, path, content)
}

// maxAnswer is enough for the bug report of a large cluster.
const maxAnswer = 16 << 20

// call sends a request, and returns the decoded JSON of the answer.
func call[T any](ctx context.Context, a *Admin, method, path string, content []byte) (answer T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DialContext: a.dial, DisableKeepAlives: true}}
	req, err := http.NewRequestWithContext(ctx, method, "http://member"+path, bytes.NewReader(content))
	if err != nil {
		return answer, err
	}
	resp, err := client.Do(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return answer, fmt.Errorf("the member in %s has not answered in time (%w): it may hang, or lack a quorum; "+
			"run limpet doctor", a.dir, errors.Unwrap(err))
	}
	if err != nil {
		return answer, fmt.Errorf("no running member answers in %s (%w): pass a member's data directory with "+
			"--data-dir, and run this as root or as limpet's user", a.dir, errors.Unwrap(err))
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return answer, err
	}
	if resp.StatusCode == http.StatusPreconditionFailed {
		return answer, ErrOnlyMember
	}
	if resp.StatusCode == http.StatusNotFound {
		return answer, ErrUnknownRequest
	}
	if resp.StatusCode != http.StatusOK {
		return answer, errors.New(string(bytes.TrimSpace(body)))
	}
	err = json.Unmarshal(body, &answer)
	return answer, err
}

func (a *Admin) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if a.machine != nil {
		return a.machine.DialContext(ctx, "unix", filepath.Join(a.dir, datadir.AdminSocket))
	}
	address, done, err := socketPath(a.dir)
	if err != nil {
		return nil, err
	}
	defer done()
	return new(net.Dialer).DialContext(ctx, "unix", address)
}
