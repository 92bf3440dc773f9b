package released

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"limpet/e2e/proc"
)

// waitFile waits until a file contains a text.
func waitFile(t *testing.T, path, want string) {
	t.Helper()
	err := proc.Eventually(timeout(t), pollInterval, func() error {
		text, err := os.ReadFile(path)
		if !strings.Contains(string(text), want) {
			return fmt.Errorf("%s has %q, error %v; want %s", path, text, err, want)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestSharedBackupOfARelease upgrades the members that know the backup only from their file, while the one with the
// flags is off.
func TestSharedBackupOfARelease(t *testing.T) {
	forEachReleaseSince(t, withSiteFiles, func(t *testing.T, release string) {
		members, folder := startMembers(t, release, 3), t.TempDir()
		first, others := members[0], members[1:]
		writeData(t, first)
		first.Terminate(waitTimeout)
		proc.Flags("--backup="+folder, "--backup-interval=200ms")(first)
		first.Run()
		waitBackup(t, rootAt(first))
		// limpet backup enable makes this call, but needs an installed service.
		run(t, "curl", "-sSf", "-XPOST", "--unix-socket", first.DataDir+"/admin.sock", "http://localhost/backup/share")
		for _, s := range others {
			waitFile(t, s.DataDir+".site/backup/settings-1.json", folder)
		}
		for _, s := range members {
			s.Kill()
			s.Use(currentProgram(t))
		}
		startAll(t, others)
		must[any](t)(connect(t, root, others...).Put(timeout(t), "after the upgrade", "1"))
		waitBackup(t, rootAt(others[0]))
	})
}
