package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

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
