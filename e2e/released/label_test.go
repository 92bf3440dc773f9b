package released

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/e2e/proc"
)

// TestLabelsOfARelease chooses between two backups in one destination by the names that a release has written.
func TestLabelsOfARelease(t *testing.T) {
	forEachReleaseSince(t, withCompression, func(t *testing.T, release string) {
		folder := t.TempDir()
		paris := startWithBackup(t, release, folder, "--cluster-name=paris", "--initial-cluster-token=paris")
		must[any](t)(connect(t, root, paris).Put(timeout(t), "only in paris", "1"))
		waitBackup(t, rootAt(paris))
		paris.Kill()
		berlin := startWithBackup(t, release, folder, "--cluster-name=berlin")
		waitBackup(t, rootAt(berlin))

		checkNames := func(program string) {
			t.Helper()
			var list struct {
				Clusters []struct {
					Name string `json:"cluster_name"`
				}
			}
			out := run(t, program, "backup", "list", "--output=json", "--from="+folder)
			err := json.Unmarshal([]byte(out), &list)
			names := map[string]bool{}
			for _, c := range list.Clusters {
				names[c.Name] = true
			}
			if err != nil || len(list.Clusters) != 2 || !names["berlin"] || !names["paris"] {
				t.Fatalf("%s lists %s, want one backup of berlin and one of paris", program, out)
			}
		}
		checkNames(currentProgram(t))
		checkBackupContinues(t, berlin, "--from="+folder, "--cluster=berlin")
		checkNames(release) // the current program has written the label of berlin again
	})
}

// acceptJSONOutput returns the JSON of limpet backup accept, for a member that runs on an older copy of its data.
func acceptJSONOutput(t *testing.T, path string) string {
	t.Helper()
	s := startWithBackup(t, path, t.TempDir())
	waitBackup(t, rootAt(s))
	s.Terminate(waitTimeout)
	older := filepath.Join(t.TempDir(), "older")
	run(t, "cp", "-a", s.DataDir, older)
	s.Run()
	must[any](t)(connect(t, root, s).Put(timeout(t), "only in the backup", "1"))
	waitBackup(t, rootAt(s))
	s.Terminate(waitTimeout)
	if err := os.RemoveAll(s.DataDir); err != nil {
		t.Fatal(err)
	}
	run(t, "cp", "-a", older, s.DataDir)
	s.Run()

	var out string
	accept := proc.Command{Path: path, Args: []string{"backup", "accept", "--output=json", "--data-dir=" + s.DataDir}}
	err := proc.Eventually(timeout(t), pollInterval, func() error { // the member must first read its backup
		res := accept.Run(t)
		if res.Code != 0 {
			return fmt.Errorf("limpet backup accept: %s", strings.TrimSpace(res.Stderr))
		}
		out = res.Stdout
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
