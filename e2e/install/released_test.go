//go:build linux

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestReleaseWithoutFacts installs v0.3.0, the last release without the command facts, and upgrades it.
func TestReleaseWithoutFacts(t *testing.T) {
	t.Parallel()
	m, from := newMachineAndMirror(t)
	source := t.TempDir()
	const script = `git archive 37384db3 | tar -x -C "$1" && cd "$1" && CGO_ENABLED=0 go build -trimpath -o limpet .`
	build := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", source)
	build.Dir = repository
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build v0.3.0: %v\n%s", err, out)
	}
	program, err := os.ReadFile(filepath.Join(source, "limpet"))
	if err != nil {
		t.Fatal(err)
	}
	m.copyInstaller()
	m.Write("/root/here/limpet", string(program), 0o755)
	const install = "sh /root/here/install.sh"
	checkSays(t, m.Start("install", install).MustSucceed(), "installing limpet 0.3.0", "settings in", "limpet serves")
	m.Must("limpet put a b")
	m.Must(install + " >/root/said && grep 'runs as it is' /root/said && ! grep 'settings in' /root/said")
	checkSays(t, m.Install(from, "").MustSucceed(), "upgrading limpet 0.3.0")
	m.waitValue("a", "b")
}
