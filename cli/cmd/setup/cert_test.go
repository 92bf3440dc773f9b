package setup

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"limpet/server"
	"limpet/server/settings"
	"limpet/test/testbed/golden"
	"limpet/test/testbed/servertest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// tokenDir returns a data directory that has only a token, which is enough for these commands.
func tokenDir(t *testing.T) string {
	t.Helper()
	dir := sim.TempDir(t)
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(oneToken+"\nretired 0123\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// addRefusals runs a command with each line of further arguments, and records the errors.
func addRefusals(s *golden.Transcript, command string, lines ...string) {
	for _, line := range lines {
		_, err := limpet(strings.Fields(command + " " + line)...)
		s.AddRefusal(command+" "+line, err)
	}
}

func TestCertBelongsToOwnerOfDirectory(t *testing.T) {
	cleanEnv(t)
	home := sim.TempDir(t)
	want := os.Geteuid()
	if want == 0 { // as with sudo
		want = 1234
		if err := os.Chown(home, want, want); err != nil {
			t.Fatal(err)
		}
	}

	mustRun(t, "cert", "client", "--data-dir", tokenDir(t), "--cn", "app", "--out", filepath.Join(home, "app"))
	for name, mode := range map[string]os.FileMode{"app.key": 0o600, "app.crt": certMode} {
		info, err := os.Stat(filepath.Join(home, name))
		if err != nil {
			t.Fatal(err)
		}
		if got := int(info.Sys().(*syscall.Stat_t).Uid); got != want || info.Mode() != mode {
			t.Errorf("%s: got the owner %d and %v, want %d and %v", name, got, info.Mode(), want, mode)
		}
	}
}

// TestCertIsPrinted checks that --out - prints the certificate and its key as one text, for programs that
// read both from one file.
func TestCertIsPrinted(t *testing.T) {
	cleanEnv(t)
	t.Chdir(sim.TempDir(t))
	both := []byte(mustRun(t, "cert", "client", "--data-dir", tokenDir(t), "--cn", "alice", "--out", "-"))
	pair, err := tls.X509KeyPair(both, both)
	if err != nil {
		t.Fatal(err)
	}
	if cn := pair.Leaf.Subject.CommonName; cn != "alice" {
		t.Errorf("common name %q, want alice", cn)
	}
	if left, err := os.ReadDir("."); err != nil || len(left) != 0 {
		t.Errorf("files: %v, %v, want none", left, err)
	}
}

func TestCert(t *testing.T) {
	cleanEnv(t)
	dir, out := tokenDir(t), filepath.Join(sim.TempDir(t), "pair")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(mustRun(t, "cert", "ca", "--data-dir", dir)))
	for _, c := range []struct {
		kind, cn string
		names    []string
		use      x509.ExtKeyUsage
		found    []string // names for which the certificate is valid
	}{
		{"client", "alice", nil, x509.ExtKeyUsageClientAuth, []string{""}},
		{"client", "alice", []string{"--san=alice.local"}, x509.ExtKeyUsageClientAuth, []string{"alice.local"}},
		{"server", "board", []string{"--san=board.local,10.0.0.1", "--san", "fd00::1"}, x509.ExtKeyUsageServerAuth, []string{"board", "board.local", "10.0.0.1", "fd00::1"}},
	} {
		mustRun(t, append([]string{"cert", c.kind, "--data-dir", dir, "--cn", c.cn, "--out", out, "--force"}, c.names...)...)
		pair, err := tls.LoadX509KeyPair(out+".crt", out+".key")
		if err != nil {
			t.Fatal(err)
		}
		if cn := pair.Leaf.Subject.CommonName; cn != c.cn {
			t.Errorf("%s: common name %q, want %q", c.kind, cn, c.cn)
		}
		for _, name := range c.found {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, KeyUsages: []x509.ExtKeyUsage{c.use}}); err != nil {
				t.Errorf("%s at %q: %v", c.kind, name, err)
			}
		}
	}
	for file, want := range map[string]os.FileMode{out + ".crt": 0o644, out + ".key": 0o600} {
		if info, err := os.Stat(file); err != nil || info.Mode() != want {
			t.Errorf("%s: %v, %v, want mode %v", file, info, err, want)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(out)); err != nil || len(left) != 2 {
		t.Errorf("files: %v, %v, want two", left, err)
	}
}

func TestCertForBrowsers(t *testing.T) {
	cleanEnv(t)
	dir, roots := tokenDir(t), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(mustRun(t, "cert", "ca", "--browser", "--data-dir", dir)))
	for kind, use := range map[string]x509.ExtKeyUsage{"client": x509.ExtKeyUsageClientAuth, "server": x509.ExtKeyUsageServerAuth} {
		both := []byte(mustRun(t, "cert", kind, "--browser", "--data-dir", dir, "--cn", "a", "--out", "-"))
		pair, err := tls.X509KeyPair(both, both)
		if err != nil {
			t.Fatal(err)
		}
		c := pair.Leaf
		_, err = c.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{use}})
		if err != nil || c.PublicKeyAlgorithm != x509.ECDSA || c.SignatureAlgorithm != x509.ECDSAWithSHA256 {
			t.Errorf("%s: got key %v, signature %v, %v; want a valid ECDSA certificate", kind, c.PublicKeyAlgorithm, c.SignatureAlgorithm, err)
		}
	}
}

func TestCertRefuses(t *testing.T) {
	cleanEnv(t)
	s := golden.NewTranscript(t)
	dir, folder := s.Hide("DATA", tokenDir(t)), s.Hide("DIR", sim.TempDir(t))
	there := filepath.Join(folder, "there")
	if err := os.WriteFile(there+".key", []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	addRefusals(s, "cert",
		"ca --data-dir "+s.Hide("EMPTY", sim.TempDir(t)),
		"client --data-dir "+dir+" --out x",
		"client --data-dir "+dir+" --cn a --out "+there,
		"server --data-dir "+dir+" --cn a --out "+folder+"/none/x")
	if data, err := os.ReadFile(there + ".key"); err != nil || string(data) != "mine" {
		t.Errorf("the existing key: got %q, %v; want it unchanged", data, err)
	}
	if _, err := os.Stat(there + ".crt"); err == nil {
		t.Error("a certificate was written, although the key existed")
	}
}

func TestK3sConfig(t *testing.T) {
	cleanEnv(t)
	s := golden.NewTranscript(t)
	dir, certs := tokenDir(t), s.Hide("CERTS", filepath.Join(sim.TempDir(t), "certs"))
	plain := "datastore-endpoint: unix:///run/limpet.sock\n"
	if out := mustRun(t, "k3s-config", "--endpoint", "unix:///run/limpet.sock"); out != plain {
		t.Errorf("a socket file: got %q, want %q", out, plain)
	}
	secure := "datastore-endpoint: https://a:1,https://b:1\ndatastore-cafile: " + certs + "/limpet-ca.crt\ndatastore-certfile: " + certs +
		"/limpet-client.crt\ndatastore-keyfile: " + certs + "/limpet-client.key\n"
	args := []string{"k3s-config", "--endpoint", "https://a:1, https://b:1", "--data-dir", dir, "--certs", certs}
	if out := mustRun(t, args...); out != secure {
		t.Errorf("https: got\n%s\nwant\n%s", out, secure)
	}
	if _, err := tls.LoadX509KeyPair(certs+"/limpet-client.crt", certs+"/limpet-client.key"); err != nil {
		t.Error(err)
	}
	ca, err := os.ReadFile(certs + "/limpet-ca.crt")
	if want := mustRun(t, "cert", "ca", "--data-dir", dir); err != nil || string(ca) != want {
		t.Errorf("the authority: got %q, %v, want %q", ca, err, want)
	}
	_, err = limpet(append(args, "--cn", "other")...)
	s.AddRefusal("other certificates exist", err)
	file := s.Hide("FILE", filepath.Join(sim.TempDir(t), "limpet.yaml"))
	mustRun(t, append(args, "--force", "--out", file)...)
	if data, err := os.ReadFile(file); err != nil || string(data) != secure {
		t.Errorf("the file: got %q, %v, want %q", data, err, secure)
	}
	named := mustRun(t, "k3s-config", "--endpoint", "https://a:1", "--datastore-cafile", "/ca", "--datastore-certfile=/c", "--datastore-keyfile=/k")
	if want := "datastore-endpoint: https://a:1\ndatastore-cafile: /ca\ndatastore-certfile: /c\ndatastore-keyfile: /k\n"; named != want {
		t.Errorf("given files: got\n%s\nwant\n%s", named, want)
	}
	addRefusals(s, "k3s-config",
		"--endpoint=a:1",
		"--endpoint=etcd://a:1",
		"--endpoint=http://a:1,https://b:1",
		"--endpoint=https://a:1 --datastore-certfile=/c",
		"--endpoint=http://a:1 --datastore-cafile=/c",
		"--endpoint=http://a:1 --out "+file)
}

// TestTLSOfMemberClient checks that commands connect to a member over https, with certificate files or the
// token, and over socket files.
func TestTLSOfMemberClient(t *testing.T) {
	cleanEnv(t)
	folder := sim.TempDir(t)
	cfg := settings.DefaultConfig()
	cfg.Name, cfg.DataDir, cfg.Token, cfg.GossipAddress = "board", filepath.Join(folder, "data"), oneToken, servertest.FreeAddr(t)
	at, gone := servertest.FreeAddr(t), servertest.FreeAddr(t)
	cfg.ListenClientURLs = []string{"https://" + at, "unix://" + folder + "/plain.sock", "unixs://" + folder + "/tls.sock"}
	cfg.ListenPeerURLs = []string{"https://" + servertest.FreeAddr(t)}
	cfg.AdvertisePeerURLs = cfg.ListenPeerURLs
	cfg.AutoTLS, cfg.ClientTLS.ClientAuth = true, true
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	s, err := server.Start(t.Context(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	}()
	dir, pair, ca := tokenDir(t), filepath.Join(folder, "pair"), filepath.Join(folder, "ca.crt")
	mustRun(t, "cert", "client", "--data-dir", dir, "--cn", "alice", "--out", pair)
	if err := os.WriteFile(ca, []byte(mustRun(t, "cert", "ca", "--data-dir", dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	files := []string{"--cacert", ca, "--cert", pair + ".crt", "--key", pair + ".key"}
	for _, c := range []struct {
		name     string
		endpoint string
		flags    []string
	}{
		{"files", "https://" + at, files},
		{"files, without a scheme", at, files},
		{"the token", at, []string{"--data-dir", dir}},
		{"a socket file", "unix://" + folder + "/plain.sock", nil},
		{"a socket file with TLS", "unixs://" + folder + "/tls.sock", []string{"--data-dir", dir}},
		{"a socket file, with the token in vain", "unix://" + folder + "/plain.sock", []string{"--data-dir", dir}},
	} {
		out, err := limpet(slices.Concat([]string{"status", "--endpoints", c.endpoint}, c.flags)...)
		if err != nil || !strings.Contains(out, "seen from board") || !strings.Contains(out, c.endpoint[:min(20, len(c.endpoint))]) { // long endpoints are cut in the table
			t.Errorf("limpet status with %s: %v\n%s", c.name, err, out)
		}
		if out, err = limpet(slices.Concat([]string{"member", "list", "--endpoints", c.endpoint}, c.flags)...); err != nil || !strings.Contains(out, "board") {
			t.Errorf("limpet member list with %s: %v\n%s", c.name, err, out)
		}
	}
	// The error names the cause if the member refuses the connection.
	const remedy = "; give --cacert, --cert and --key, or a member's --data-dir"
	var refused sync.WaitGroup
	for _, c := range []struct {
		endpoint string
		flags    []string
		want     string
	}{
		{"https://" + at, nil, "certificate signed by unknown authority" + remedy},
		{"https://" + at, []string{"--cacert", ca}, "certificate required" + remedy},
		{"http://" + at, nil, "only TLS"},
		{"https://" + gone, []string{"--data-dir", dir}, "connection refused"},
	} {
		for _, command := range [][]string{{"status"}, {"member", "list"}} {
			args := slices.Concat(command, []string{"--timeout=1s", "--endpoints", c.endpoint}, c.flags)
			// Owner: this test; ends with the command, which waits until its timeout.
			refused.Go(func() {
				out, err := limpet(args...)
				// On a busy machine, the timeout may pass before the first handshake has ended.
				end := testtime.Deadline()
				for err != nil && err.Error() == "context deadline exceeded" && time.Now().Before(end) {
					out, err = limpet(args...)
				}
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("limpet %v: %v, want %q in\n%s", args, err, c.want, out)
				}
			})
		}
	}
	refused.Wait()
	refusals := golden.NewTranscript(t)
	addRefusals(refusals, "status",
		"--cert=/c",
		"--data-dir="+refusals.Hide("DATA", dir)+" --cacert=/c",
		"--endpoints=",
		"--cacert=/none",
		"--cacert="+refusals.Hide("PAIR", pair)+".key")
}
