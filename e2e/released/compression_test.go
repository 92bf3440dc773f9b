package released

import (
	"path/filepath"
	"strings"
	"testing"

	"limpet/e2e/proc"
)

// TestGoingBackFromACompressedLog checks that the last release without compression refuses such a log, and restores a
// snapshot of the member. TestImagesDuringUpgrade goes back before all members are upgraded.
func TestGoingBackFromACompressedLog(t *testing.T) {
	t.Parallel()
	release := releasedProgram(t, withChecksums)
	s := proc.New(t, proc.Limpet, proc.Flags(cheapPasswords))
	s.Run()
	writeData(t, s)
	must[any](t)(connect(t, root, s).Put(timeout(t), "large", strings.Repeat("text ", 1000)))
	want := readData(t, s)
	s.Kill()

	res := proc.Command{Path: release, Args: s.Flags()}.Run(t)
	if res.Code == 0 || !strings.Contains(res.Stderr, "use the newer limpet") {
		t.Errorf("the release on the compressed log: got %+v, want a refusal", res)
	}
	s.Run()
	checkData(t, "after the release has refused it", readData(t, s), want)

	file := filepath.Join(t.TempDir(), "snapshot.db")
	run(t, currentProgram(t), append([]string{"snapshot", "save", file}, rootAt(s)...)...)
	older := proc.New(t, proc.Limpet, proc.Flags(cheapPasswords))
	run(t, release, "snapshot", "restore", file, "--data-dir", older.DataDir, "--bump-revision=0",
		"--mark-compacted=false")
	older.Use(release)
	older.Run()
	checkData(t, "restored by the release", readData(t, older), want, snapshotKinds...)
}

// TestCompressedLogOfARelease kills the release while only its log has a compressed entry.
func TestCompressedLogOfARelease(t *testing.T) {
	forEachReleaseSince(t, withCompression, func(t *testing.T, release string) {
		s := startMembers(t, release, 1)[0]
		writeData(t, s)
		must[any](t)(connect(t, root, s).Put(timeout(t), "large", strings.Repeat("text ", 1000)))
		want := readData(t, s)
		s.Kill()
		s.Use(currentProgram(t))
		s.Run()
		checkData(t, "after the upgrade", readData(t, s), want)
	})
}
