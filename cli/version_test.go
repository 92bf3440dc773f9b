package cli

import (
	"encoding/json"
	"fmt"
	"runtime"
	"testing"

	"limpet/api"
)

// TestVersion checks the output for a program without a commit, such as a test binary.
func TestVersion(t *testing.T) {
	out, err := limpet("version")
	want := fmt.Sprintf("limpet Version: v1\nGit SHA: unknown\netcd Version: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n", api.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if err != nil || out != want {
		t.Errorf("limpet version: got %q, %v, want %q", out, err, want)
	}
}

func TestVersionOutputs(t *testing.T) {
	want := mustRun(t, "version")
	for _, args := range [][]string{{"--version"}, {"-v"}, {"-v", "server"}, {"version", "-o", "text"}} {
		if got := mustRun(t, args...); got != want {
			t.Errorf("limpet %v: got %q, want %q", args, got, want)
		}
	}
	for _, args := range [][]string{{"version", "-o", "json"}, {"version", "--output", "json"}} {
		var got map[string]string
		if err := json.Unmarshal([]byte(mustRun(t, args...)), &got); err != nil || got["limpet_version"] != "v1" || got["etcd_version"] != api.Version || len(got) != 6 {
			t.Errorf("limpet %v: got %v, %v", args, got, err)
		}
	}
}

// TestServerVersion checks the first line of limpet server --version, which scripts read as that of etcd.
func TestServerVersion(t *testing.T) {
	out, err := limpet("server", "--version")
	want := fmt.Sprintf("etcd Version: %s\nGit SHA: unknown\nGo Version: %s\nGo OS/Arch: %s/%s\nlimpet Version: v1\n", api.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if err != nil || out != want {
		t.Errorf("limpet server --version: got %q, %v, want %q", out, err, want)
	}
}
