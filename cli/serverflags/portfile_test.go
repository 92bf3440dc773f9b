package serverflags_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"limpet/cli/serverflags"
)

// writeWithPortFile returns a configuration file that has a port file.
func writeWithPortFile(t *testing.T, config, port string) string {
	t.Helper()
	file := writeFile(t, "config.yaml", config)
	if err := os.WriteFile(serverflags.PortFile(file), []byte(port), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestReplacedFileKeepsItsPort reads files as a playbook writes them after the installation.
func TestReplacedFileKeepsItsPort(t *testing.T) {
	const url = "https://127.0.0.1:2379"
	const port = "listen-client-urls: " + url + "\nauto-tls: true\nclient-cert-auth: true\n"
	cleanEnv(t)

	for config, wantOpen := range map[string][]string{
		"":                                       nil,
		"name: a":                                nil,
		"listen-client-urls:":                    nil,
		"advertise-client-urls: https://a:2379":  nil,
		"client-cert-auth: false":                {url},
		"listen-client-urls: http://127.0.0.1:1": {"http://127.0.0.1:1"},
	} {
		cfg := mustReadServerFlags(t, "--config-file", writeWithPortFile(t, config, port))
		if got := cfg.OpenClientURLs(); !slices.Equal(got, wantOpen) {
			t.Errorf("with %q, clients need no certificate at %q, want %q", config, got, wantOpen)
		}
	}
}

// TestNewAddressKeepsThePortClosed changes the address in a file that relies on its port file.
func TestNewAddressKeepsThePortClosed(t *testing.T) {
	const port = "listen-client-urls: https://127.0.0.1:2379\nauto-tls: true\nclient-cert-auth: true\n"
	cleanEnv(t)

	for config, want := range map[string]bool{
		"# no keys":                              true,
		"name: a":                                true,
		"listen-client-urls:\nclient-cert-auth:": true,
		"client-cert-auth: false":                false,
		"listen-client-urls: http://127.0.0.1:1": false,
	} {
		d, err := serverflags.ReadDocument(writeWithPortFile(t, config, port), []byte(config))
		if err != nil {
			t.Fatal(err)
		}

		d.Set("listen-client-urls", serverflags.TextNode("https://0.0.0.0:2379"))
		if _, cfg, err := d.Read(); err != nil || cfg.ClientTLS.ClientAuth != want {
			t.Errorf("with %q, client-cert-auth is %t, %v; want %t", config, cfg.ClientTLS.ClientAuth, err, want)
		}
	}
}

func TestDamagedPortFileOpensNoPort(t *testing.T) {
	cleanEnv(t)
	for _, port := range []string{"", "\x00\x00", "auto-tls: true"} {
		_, _, err := readServerFlags(t, "--config-file", writeWithPortFile(t, "name: a", port))
		if err == nil || !strings.Contains(err.Error(), "set listen-client-urls") {
			t.Errorf("with the port file %q: got %v, want a refusal with its remedy", port, err)
		}
	}
}
