package setup

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/certs/certtest"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/internal/testbed/sim"
	"limpet/server/servertest"
)

// k3sFile returns the path of a file in the config.yaml.d that cleanEnv has named, and makes that folder.
func k3sFile(t *testing.T, name string) string {
	t.Helper()
	folder := os.Getenv("K3S_CONFIG_FILE") + ".d"
	if err := os.MkdirAll(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(folder, name)
}

func writeK3sFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(k3sFile(t, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// wantK3sText checks that a text has want, or says nothing about k3s if want is empty.
func wantK3sText(t *testing.T, what, got, want string) {
	t.Helper()
	if want == "" && strings.Contains(got, "k3s") || !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// wantK3sWarning runs a command, which must succeed, and checks its standard error.
func wantK3sWarning(t *testing.T, want string, args ...string) {
	t.Helper()
	var warnings bytes.Buffer
	app := newApp("v1", new(bytes.Buffer))
	app.ErrWriter = &warnings
	if err := cmdline.Execute(app, append([]string{"limpet"}, args...)); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	wantK3sText(t, strings.Join(args, " "), warnings.String(), want)
}

// wantK3sStatus checks the problems of k3s in both forms of limpet status.
func wantK3sStatus(t *testing.T, want string, flags ...string) {
	t.Helper()
	var status struct {
		K3s []string `json:"k3s_problems"`
	}
	if err := json.Unmarshal([]byte(mustRun(t, append([]string{"status", "-o", "json"}, flags...)...)), &status); err != nil {
		t.Fatal(err)
	}
	wantK3sText(t, "status", strings.Join(status.K3s, "\n"), want)
	text := strings.ToLower(mustRun(t, append([]string{"status"}, flags...)...))
	if !strings.Contains(text, strings.ToLower(strings.Replace(want, "; ", ". ", 1))) { // as two sentences
		t.Errorf("status: got %q, want %q", text, want)
	}
}

func wantAuthEnableWarning(t *testing.T, want string) {
	t.Helper()
	var warnings bytes.Buffer
	warnOfAuthEnable(t.Context(), &warnings, []string{"--debug", "auth", "enable"})
	wantK3sText(t, "auth enable", warnings.String(), want)
}

func TestK3sWarningsWithoutTLS(t *testing.T) {
	at, closed := servertest.FreeAddr(t), servertest.FreeAddr(t)
	writeInstalledConfig(t, "listen-client-urls: http://"+at+"\n")
	wantK3sStatus(t, "") // there is no k3s
	onlyHTTP := "the member's settings have only http://" + at
	for settings, want := range map[string]string{
		"http://" + at: "",
		"http://" + strings.Replace(at, "127.0.0.1", "localhost", 1): "",
		"http://board2.invalid:2379,http://" + at:                    "",
		"https://" + at:                            onlyHTTP,
		"http://" + closed:                         onlyHTTP + "; run limpet k3s-config --force --out " + k3sFile(t, "limpet.yaml"),
		"unix://" + sim.TempDir(t) + "/s":          onlyHTTP,
		"http://" + at + "\ndatastore-cafile: /no": "datastore-cafile: open /no",
		"[":                            "k3s cannot read its settings",
		"postgres://k3s:secret@db/k3s": "has no datastore-endpoint with a URL of limpet",
	} {
		writeK3sFile(t, "limpet.yaml", "\ufeffdatastore-endpoint: "+settings+"\r\n")
		wantK3sStatus(t, want)
		wantK3sWarning(t, want, "config", "set")
	}
	wantK3sWarning(t, onlyHTTP, "k3s-config", "--endpoint", "http://"+closed)
	wantK3sWarning(t, "run limpet k3s-config --force --single-server --out", "k3s-config", "--single-server",
		"--endpoint", "http://"+closed, "--force", "--out", k3sFile(t, "limpet.yaml"))
	wantK3sWarning(t, "has leader elections", "k3s-config", "--force", "--out", k3sFile(t, "limpet.yaml"))
	wantK3sWarning(t, "", "k3s-config", "--force", "--out", k3sFile(t, "limpet.yaml"))
	wantAuthEnableWarning(t, "k3s needs TLS")

	writeK3sFile(t, "z.YML", "datastore-endpoint: http://"+closed+"\n")
	wantK3sWarning(t, "remove the datastore settings from "+k3sFile(t, "z.YML"), "k3s-config", "--force", "--out", k3sFile(t, "limpet.yaml"))
	dataDir := sim.TempDir(t)
	if err := os.MkdirAll(dataDir+"/server/db/etcd/member/wal", 0o700); err != nil {
		t.Fatal(err)
	}
	writeK3sFile(t, "z.YML", "data-dir: "+dataDir+"\n")
	wantK3sStatus(t, "starts its own etcd as long as "+dataDir+"/server/db/etcd exists")
	writeK3sFile(t, "z.YML", "")

	toTLS := []string{"config", "set", "--auto-tls", "--listen-client-urls", "https://" + at}
	wantK3sWarning(t, "", append(toTLS, "--file", filepath.Join(sim.TempDir(t), "other.yaml"))...)
	wantK3sWarning(t, "k3s cannot use http://"+at+": the member's settings have only https://", toTLS...)
}

// TestK3sOfAnotherDatastore checks that settings outside limpet.yaml are judged only if they name the member's port.
func TestK3sOfAnotherDatastore(t *testing.T) {
	at := servertest.FreeAddr(t)
	writeInstalledConfig(t, "listen-client-urls: http://"+at+"\n")
	for endpoint, want := range map[string]string{
		"mysql://db/k3s": "", "http://" + servertest.FreeAddr(t): "", "https://" + at: "k3s cannot use https://" + at,
	} {
		writeK3sFile(t, "datastore.yaml", "datastore-endpoint: "+endpoint+"\n")
		wantK3sStatus(t, want)
	}
}

// TestK3sWarningsWithoutInstalledMember checks that status tries the endpoint if the member's settings are not known.
func TestK3sWarningsWithoutInstalledMember(t *testing.T) {
	at := servertest.FreeAddr(t)
	writeInstalledConfig(t, "listen-client-urls: http://"+at+"\n")
	connect.InstalledConfigFile += ".none"
	for endpoint, want := range map[string]string{
		"http://" + at: "", "https://" + at: "the connection fails", "http://" + servertest.FreeAddr(t): "connection refused",
	} {
		writeK3sFile(t, "limpet.yaml", "datastore-endpoint: "+endpoint+"\n")
		wantK3sStatus(t, want, "--endpoints", at)
	}
}

func TestK3sWarningsWithTLS(t *testing.T) {
	at := "https://" + servertest.FreeAddr(t)
	writeInstalledConfig(t, "auto-tls: true\nclient-cert-auth: true\nlisten-client-urls: "+at+"\n")
	folder := sim.TempDir(t)
	write := []string{"k3s-config", "--force", "--certs", folder, "--out", k3sFile(t, "limpet.yaml")}
	wantK3sWarning(t, "", write...)
	wantK3sWarning(t, "wrote limpet-ca.crt, limpet-client.crt and limpet-client.key to "+folder+"\n", write...)
	wantK3sStatus(t, "")

	foreign := certtest.NewCA(t, "other").Issue(certtest.Leaf{CN: "k3s", Usages: certtest.Client})
	ownCA := "--datastore-cafile=" + folder + "/limpet-ca.crt"
	for want, flags := range map[string][]string{
		"k3s has no datastore-certfile":            {ownCA},
		"does not accept k3s's datastore-certfile": {ownCA, "--datastore-certfile", foreign.CertFile, "--datastore-keyfile", foreign.KeyFile},
		"are not a certificate and its key":        {ownCA, "--datastore-certfile", folder + "/limpet-client.crt", "--datastore-keyfile", foreign.KeyFile},
	} {
		wantK3sWarning(t, want, append(write, flags...)...)
		wantK3sStatus(t, want)
	}
	mustRun(t, append(write, "--data-dir", tokenDir(t))...) // certificates from before a new token
	wantK3sStatus(t, "k3s does not trust the member's certificate")
	wantK3sWarning(t, "", write...)

	m, err := connect.FindInstalledMember()
	if err != nil {
		t.Fatal(err)
	}
	credentials, err := m.Credentials()
	if err != nil {
		t.Fatal(err)
	}
	mc := &connect.Client{Timeout: etcdctlTimeout}
	if mc.TLS, err = credentials.TLSConfig(false); err != nil {
		t.Fatal(err)
	}
	root, err := mc.EtcdClient(at)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(root.UserAdd(t.Context(), "root", "secret"))
	must(root.UserGrantRole(t.Context(), "root", "root"))
	wantAuthEnableWarning(t, "user add k3s --no-password")
	must(root.AuthEnable(t.Context()))
	wantK3sStatus(t, "user add k3s --no-password")
	must(root.UserAdd(t.Context(), "k3s", "secret"))
	wantK3sWarning(t, "its user k3s needs the role root", write...)
	must(root.UserGrantRole(t.Context(), "k3s", "root"))
	wantK3sStatus(t, "")
	wantAuthEnableWarning(t, "")
	wantK3sWarning(t, "a member with --client-cert-auth", "config", "set", "--unset", "client-cert-auth")
}
