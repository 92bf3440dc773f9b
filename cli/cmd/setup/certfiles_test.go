package setup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"limpet/test/testbed/clitest"
	"limpet/test/testbed/golden"
	"limpet/test/testbed/sim"
)

func pairContent(t *testing.T, prefix string) string {
	t.Helper()
	return clitest.FileContent(t, prefix+".crt") + clitest.FileContent(t, prefix+".key")
}

func TestSecondCertKeepsAValidOne(t *testing.T) {
	cleanEnv(t)
	for _, kind := range []string{"client", "server", "client --browser", "server --browser"} {
		out := filepath.Join(sim.TempDir(t), "a")
		args := strings.Fields("cert " + kind + " --cn a --data-dir " + tokenDir(t) + " --out " + out)
		mustRun(t, slices.Concat(args, []string{"--san", "b,10.0.0.1,c"})...)
		first := pairContent(t, out)

		args = append(args, "--san", "c,b,10.0.0.1")
		clitest.WantTexts(t, mustRun(t, args...), "kept "+out+".crt")
		if pairContent(t, out) != first {
			t.Errorf("%s: the second run has changed the files", kind)
		}
		mustRun(t, append(args, "--force")...)
		if pairContent(t, out) == first {
			t.Errorf("%s: --force has kept the files", kind)
		}
	}
}

func TestSecondCertRefusesAnotherOne(t *testing.T) {
	cleanEnv(t)
	s := golden.NewTranscript(t)
	dir, folder := s.Hide("DATA", tokenDir(t)), s.Hide("DIR", sim.TempDir(t))
	other := s.Hide("OTHER", filepath.Dir(clitest.WriteFile(t, "token", strings.Repeat("12", 16))))
	for _, line := range []string{"client --out client", "server --out server", "client --out mixed"} {
		line = strings.Replace(line, "--out ", "--out "+folder+"/", 1)
		mustRun(t, strings.Fields("cert "+line+" --cn a --data-dir "+dir)...)
	}
	otherKey := clitest.FileContent(t, folder+"/client.key")
	if err := os.WriteFile(folder+"/mixed.key", []byte(otherKey), 0o600); err != nil {
		t.Fatal(err)
	}
	before := pairContent(t, folder+"/client")

	addRefusals(s, "cert client --out "+folder+"/client",
		"--cn b --data-dir "+dir,
		"--cn a --san b --data-dir "+dir,
		"--cn a --browser --data-dir "+dir,
		"--cn a --data-dir "+other)
	addRefusals(s, "cert client --cn a --data-dir "+dir, "--out "+folder+"/server", "--out "+folder+"/mixed")
	addRefusals(s, "cert server --cn a --data-dir "+dir, "--browser --out "+folder+"/server")
	if pairContent(t, folder+"/client") != before {
		t.Error("a refused command has changed the files")
	}
}

func TestSecondK3sConfigChangesNothing(t *testing.T) {
	cleanEnv(t)
	folder := sim.TempDir(t)
	args := []string{"k3s-config", "--endpoint", "https://127.0.0.1:1", "--data-dir", tokenDir(t), "--certs", folder,
		"--out", folder + "/limpet.yaml"}
	mustRun(t, args...)
	first := pairContent(t, folder+"/limpet-client")

	mustRun(t, args...)
	clitest.WantRefusal(t, "limpet.yaml exists", append(args, "--single-server")...)
	if pairContent(t, folder+"/limpet-client") != first {
		t.Error("a later run has changed the certificate")
	}
}
