package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"limpet/test/testbed/clitest"
	"limpet/test/testbed/sim"
)

const aToken = "000102030405060708090a0b0c0d0e0f"

func TestTokenShow(t *testing.T) {
	cleanEnv(t)
	file := writeFile(t, "token", aToken+"\n")
	dir := filepath.Dir(file)
	if out, err := limpet("token", "show", "--data-dir", dir); err != nil || out != aToken+"\n" {
		t.Errorf("got %q, %v", out, err)
	}
	t.Setenv("LIMPET_DATA_DIR", dir)
	if out, err := limpet("token", "show"); err != nil || out != aToken+"\n" {
		t.Errorf("by the variable: got %q, %v", out, err)
	}
	_, err := limpet("token", "show", "--data-dir", sim.TempDir(t))
	if err == nil || !strings.Contains(err.Error(), "there is no token in ") {
		t.Errorf("no token: %v", err)
	}
}

// TestHideSecrets checks that a token on the command line reaches the command, but is removed from the
// process list.
func TestHideSecrets(t *testing.T) {
	for _, line := range []string{
		"limpet server --token " + aToken + " --name a",
		"limpet server -token=" + aToken + " --name a",
		"limpet recover --token=" + aToken,
		"limpet server --token",
		"limpet server --token=",
		"limpet token generate",
		"limpet server --token-file x --initial-cluster-token y",
		"limpet server --token-file " + aToken,
		"limpet server --token-file=" + aToken,
		"limpet server " + aToken,
	} {
		var args []string
		for _, w := range strings.Fields(line) {
			args = append(args, strings.Clone(w)) // constants cannot be overwritten
		}
		got := hideSecrets(args, slices.Contains(args, "server"))
		if !slices.Equal(got, strings.Fields(line)) {
			t.Errorf("%q goes on as %q", line, got)
		}
		if left := strings.Join(args, " "); strings.Contains(left, aToken) || len(left) != len(line) {
			t.Errorf("%q: the process list shows %q", line, left)
		}
		if !strings.Contains(line, aToken) && strings.Join(args, " ") != line {
			t.Errorf("%q: without a token, it was changed to %q", line, args)
		}
	}
}

func TestHidePasswords(t *testing.T) {
	for line, want := range map[string]string{
		"etcdctl --username root:secret ls": "etcdctl --username root:xxxxxx ls",
		"etcdctl -u=root:secret ls":         "etcdctl -u=root:xxxxxx ls",

		"limpet status --user root:secret": "limpet status --user root:xxxxxx", "limpet etcdctl --user=root:secret get a": "limpet etcdctl --user=root:xxxxxx get a",
		"etcd --discovery-user root:secret": "etcd --discovery-user root:xxxxxx", "limpet server --discovery-password=secret": "limpet server --discovery-password=xxxxxx",
		"etcd --discovery-token secret":               "etcd --discovery-token xxxxxx",
		"etcdctl --user root --password secret get a": "etcdctl --user root --password xxxxxx get a",
		"etcdctl user add bob:secret":                 "etcdctl user add bob:xxxxxx", "etcdctl user add --interactive=false bob:secret": "etcdctl user add --interactive=false bob:xxxxxx",
		"etcdctl user add bob --new-user-password=secret": "etcdctl user add bob --new-user-password=xxxxxx", "etcdctl put user add:b": "etcdctl put user add:b",
		"limpet etcdctl put a b:c":       "limpet etcdctl put a b:c",
		"limpet member list --user root": "limpet member list --user root", "limpet status --endpoints a:1": "limpet status --endpoints a:1",
	} {
		var args []string
		for _, w := range strings.Fields(line) {
			args = append(args, strings.Clone(w))
		}
		if got := hideSecrets(args, slices.Contains(args, "server")); !slices.Equal(got, strings.Fields(line)) {
			t.Errorf("%q goes on as %q", line, got)
		}
		if got := strings.Join(args, " "); got != want {
			t.Errorf("%q: the process list shows %q, want %q", line, got, want)
		}
	}
}

func TestShowToken(t *testing.T) {
	var b bytes.Buffer
	writeToken(&b, "/d/", aToken)
	if s := b.String(); strings.Count(s, aToken) != 1 || !strings.Contains(s, "limpet token show --data-dir /d/") || !strings.Contains(s, " /d/token.") {
		t.Errorf("got %q", s)
	}
}

// TestTokenIsNotInALog checks that a journal, a pipe or a file gets the path of the token and not the token,
// since it may be kept.
func TestTokenIsNotInALog(t *testing.T) {
	f, err := os.Create(filepath.Join(sim.TempDir(t), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	writeToken(f, "/d", tokenToShow(f, aToken))
	data, err := os.ReadFile(f.Name())
	if err != nil || bytes.Contains(data, []byte(aToken)) || !bytes.Contains(data, []byte("limpet token show")) {
		t.Errorf("the log got %q, %v", data, err)
	}
	terminal, shown := clitest.OpenTerminal(t)
	writeToken(terminal, "/d", tokenToShow(terminal, aToken))
	buf := make([]byte, 4096)
	n, err := shown.Read(buf)
	if err != nil || !bytes.Contains(buf[:n], []byte(aToken)) {
		t.Errorf("the terminal shows %q, %v", buf[:n], err)
	}
}

// TestSecretOfBucket checks that the secret is neither in the process list nor in a file that all users can
// read.
func TestSecretOfBucket(t *testing.T) {
	cleanEnv(t)
	file := filepath.Join(sim.TempDir(t), "config.yaml")
	for _, flag := range []string{"--s3-secret-key", "--s3-session-token"} {
		line := "limpet snapshot list " + flag + " hush"
		var args []string
		for _, w := range strings.Fields(line) {
			args = append(args, strings.Clone(w))
		}
		if got := hideSecrets(args, false); got[4] != "hush" || args[4] != "xxxx" {
			t.Errorf("%s: the command got %q, and the process list shows %q", line, got[4], args[4])
		}
		out, err := limpet("config", "set", "--file", file, "--s3-bucket", "b", flag, "hush")
		if err == nil || !strings.Contains(err.Error(), "--s3-secret-key-file") || strings.Contains(out+err.Error(), "hush") {
			t.Errorf("config set %s: %q, %v", flag, out, err)
		}
	}
	written := writeFile(t, "config.yaml", "s3-bucket: b\ns3-access-key: a\ns3-secret-key: hush\n")
	if err := os.Chmod(written, 0o644); err != nil {
		t.Fatal(err)
	}
	cfg, notes, err := readServerFlags(t, "--config-file", written)
	if err != nil || cfg.Snapshots.S3.SecretKey != "hush" || len(notes) != 1 || !strings.Contains(notes[0], "chmod 600") || strings.Contains(notes[0], "hush") {
		t.Errorf("a file that all users can read: got %v, %v; want a warning", notes, err)
	}
	t.Setenv("LIMPET_S3_BUCKET", "boards")
	t.Setenv("LIMPET_S3_SECRET_KEY", "hush")
	if _, err := limpet("snapshot", "list"); err == nil ||
		!strings.Contains(err.Error(), "must be given together") || strings.Contains(err.Error(), "hush") {
		t.Errorf("by variables, without a key: %v", err)
	}
}

// TestTokenIsNotStoredAsAFileName checks that a mistaken flag does not put the token into a file that all can read.
func TestTokenIsNotStoredAsAFileName(t *testing.T) {
	cleanEnv(t)
	dir := sim.TempDir(t)
	file := filepath.Join(dir, "config.yaml")
	out, err := limpet("config", "set", "--file", file, "--token-file", aToken)
	if err == nil || !strings.Contains(err.Error(), "LIMPET_TOKEN") || strings.Contains(out+err.Error(), aToken) {
		t.Errorf("got %q and %v, want a refusal without the token", out, err)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("the configuration file was written")
	}

	namedLikeAToken := writeFile(t, strings.Repeat("5f0c8a1e", 4), aToken)
	if _, err := limpet("config", "set", "--file", file, "--token-file", namedLikeAToken); err != nil {
		t.Errorf("an existing file: %v", err)
	}
}
