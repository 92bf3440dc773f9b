package cli

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/internal/fileutil"
	"limpet/internal/finding"
	"limpet/server"
	"limpet/test/testbed/copiestest"
	"limpet/test/testbed/membertest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// hasWarning reports whether limpet status shows a warning with this ID.
func hasWarning(t *testing.T, at, id string) bool {
	t.Helper()
	var status clusterStatus
	membertest.Must(t, json.Unmarshal([]byte(mustRun(t, "status", "--endpoints", at, "-o", "json")), &status))
	return slices.ContainsFunc(status.Cluster.Findings, func(f finding.Finding) bool {
		return f.ID == id && f.Level == finding.Warning
	})
}

func awaitWarning(t *testing.T, at, id string) {
	t.Helper()
	testtime.Until(t, "the warning "+id, func() bool { return hasWarning(t, at, id) })
}

func TestRenamedBackupKeepsItsWarning(t *testing.T) {
	cleanEnv(t)
	place := sim.TempDir(t)
	at, _ := runMember(t, sim.TempDir(t), func(c *server.Config) { c.Backup.Place = place })
	awaitWarning(t, at, "backup-on-data-disk")

	membertest.Must(t, os.Rename(place, filepath.Join(sim.TempDir(t), "away")))
	for range 3 { // a report starts the check, and may show only the result of the check before
		if !hasWarning(t, at, "backup-on-data-disk") {
			t.Fatal("the warning has ended, although the directory could not be checked")
		}
	}
}

func TestUnreadableDiskIsAWarning(t *testing.T) {
	cleanEnv(t)
	var fails atomic.Bool
	at, _ := runMember(t, sim.TempDir(t), func(c *server.Config) {
		c.Hooks.SpaceOf = func(string) (fileutil.Space, error) {
			if fails.Load() {
				return fileutil.Space{}, syscall.EIO
			}
			return fileutil.Space{Total: 1 << 40, Free: 1 << 39}, nil
		}
	})

	fails.Store(true)
	awaitWarning(t, at, "disk-unknown")

	fails.Store(false)
	testtime.Until(t, "the end of the warning", func() bool { return !hasWarning(t, at, "disk-unknown") })
}

func TestEmptiedBackupIsAWarning(t *testing.T) {
	cleanEnv(t)
	dir, place := sim.TempDir(t), sim.TempDir(t)
	at, _ := runMember(t, dir, copiestest.ShipTo(place))
	mustRun(t, "put", "a", "1", "--endpoints", at)
	copiestest.AwaitShipped(t)(at)
	if hasWarning(t, at, "backup-lost") {
		t.Fatal("a new backup counts as lost")
	}

	membertest.Must(t, os.Rename(place, filepath.Join(sim.TempDir(t), "away")), os.Mkdir(place, 0o700))
	awaitWarning(t, at, "backup-lost")
	copiestest.AwaitShipped(t)(at)
	wantTexts(t, mustRun(t, "backup", "status", "--endpoints", at), "all earlier restore points are gone")

	wantTexts(t, mustRun(t, "backup", "accept", "--data-dir", dir), "the loss")
	if hasWarning(t, at, "backup-lost") {
		t.Error("the warning stays after limpet backup accept")
	}
}

func TestStatusFailsWithoutAVerdict(t *testing.T) {
	cleanEnv(t)
	at, _ := runMember(t, sim.TempDir(t), func(c *server.Config) { c.HostWhitelist = []string{"board.example"} })

	for output, want := range map[string]string{"text": "health is unknown", "json": `"report_error"`} {
		out, err := limpet("status", "--endpoints", at, "-o", output)
		if !errors.Is(err, cmdline.ExitCode(1)) {
			t.Errorf("%s: got %v, want the exit status 1", output, err)
		}
		wantTexts(t, out, want, "--host-whitelist")
	}
}

func TestStatusOfAPortWithOnlyGRPC(t *testing.T) {
	cleanEnv(t)
	at, _ := runMember(t, sim.TempDir(t), func(c *server.Config) {
		c.ListenClientHTTPURLs = []string{"http://127.0.0.2:0"}
	})

	wantTexts(t, mustRun(t, "status", "--endpoints", at), "leader")
}

func TestStatusExpectsNoVerdictOfEtcd(t *testing.T) {
	etcd := httptest.NewServer(http.NotFoundHandler())
	defer etcd.Close()
	cleanEnv(t)
	app := NewApp("v1", io.Discard)
	rows := []memberStatus{{Endpoint: etcd.URL}}
	app.Command("status").Action = func(c *cli.Context) error {
		mc, err := connect.NewClient(c)
		if err != nil {
			return err
		}
		_, errs := fetchFirstReport(c.Context, mc)
		addReportErrors(rows, errs)
		return nil
	}

	membertest.Must(t, cmdline.Execute(app, []string{"limpet", "status", "--endpoints", etcd.URL}))
	if rows[0].lacksReport() {
		t.Errorf("got the error %q, want none", rows[0].ReportError)
	}
}
