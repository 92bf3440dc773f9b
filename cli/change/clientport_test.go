package change

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/server/datadir"
	"limpet/sqlstore"
)

// portOf returns "open" if a client of the changed settings needs no certificate, and else "closed".
func portOf(t *testing.T, c *Change) string {
	t.Helper()
	_, cfg, err := c.Read()
	if err == nil {
		err = cfg.Validate()
	}
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.OpenClientURLs()) > 0 {
		return "open"
	}
	return "closed"
}

func TestPortOfFirstInstallation(t *testing.T) {
	for words, want := range map[string]string{
		"--name a":              "closed",
		"--ui=false":            "closed",
		"--auto-tls":            "closed",
		"--listen-client-urls=": "closed",
		"--data-dir member":     "closed", // the settings of that member are gone
		"K3S=true --ui=false":   "closed",
		"IMAGE=true":            "closed",

		"--client-cert-auth=false":                        "open",
		"--listen-client-urls http://localhost:2379":      "open",
		"--listen-client-http-urls http://localhost:2381": "open",
		"--advertise-client-urls http://localhost:2379":   "open",
	} {
		t.Run(words, func(t *testing.T) {
			c, err := runStep(t, "set", words)
			if err != nil {
				t.Fatal(err)
			}
			if got := portOf(t, c); got != want {
				t.Errorf("the port is %s, want %s", got, want)
			}
		})
	}
}

func TestOwnCertificateNeedsCAOfClients(t *testing.T) {
	_, err := runStep(t, "set", "--cert-file a.crt --key-file a.key")
	if err == nil || !strings.Contains(err.Error(), "--trusted-ca-file") {
		t.Errorf("got %v, want a refusal that names --trusted-ca-file", err)
	}
}

// neverStarted stands for the client URL of a member that has none yet.
const neverStarted = "-"

// writeMember writes the identity and the database of a member that has advertised a client URL.
func writeMember(t *testing.T, dir, url string) {
	t.Helper()
	id := fmt.Sprintf(`{"format":1,"member_id":"1","cluster_id":"2","fresh":%t}`, url == neverStarted)
	record := fmt.Sprintf(`{"id":1,"client_urls":[%q]}`, strings.Replace(url, neverStarted, "http://etcd:2379", 1))

	b, err := sqlstore.Build(filepath.Join(dir, datadir.DatabaseFile))
	if err == nil {
		err = errors.Join(b.SetRecord("member", "1", []byte(record)), b.Finish(1, -1), b.Publish(),
			os.WriteFile(filepath.Join(dir, "limpet.json"), []byte(id), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPortWithExistingSettings(t *testing.T) {
	const open, closed = "http://localhost:2379", "https://127.0.0.1:2379"
	for name, test := range map[string]struct {
		lines      string
		served     string // the client URL of the member in the data; empty if there is no data
		hasService bool
		want       string
	}{
		"written beforehand":       {"STEP=set", "", false, "closed"},
		"written anew":             {"STEP=set", closed, false, "closed"},
		"after an import":          {"STEP=set", neverStarted, false, "closed"},
		"after --restore-from":     {"STEP=set; RESTORE_FROM=/mnt", neverStarted, false, "open"},
		"upgrade":                  {"STEP=set", open, true, "open"},
		"upgrade of an image":      {"STEP=set", "", true, "open"},
		"after --keep-data":        {"STEP=set", open, false, "open"},
		"package":                  {"STEP=package", "", true, "closed"},
		"package, after a purge":   {"STEP=package", open, true, "closed"},
		"package, own settings":    {"STEP=package; OWN_SETTINGS=true", "", true, "closed"},
		"package, written anew":    {"STEP=package; OWN_SETTINGS=true", closed, true, "closed"},
		"package, own member":      {"STEP=package; OWN_SETTINGS=true", open, true, "open"},
		"package, own client URLs": {"STEP=package; listen-client-urls: http://localhost:1", "", true, "open"},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := installed(t, strings.Split(test.lines, "; ")...)
			if test.hasService {
				c.Service = new(Service)
			}
			if test.served != "" {
				writeMember(t, c.dataDir(), test.served)
			}

			isDone, err := InstallStep(t.Context(), c.Change, Options{})
			if err == nil && isDone { // the step has written the file
				c.Change, err = Begin(c.file, io.Discard, io.Discard)
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := portOf(t, c.Change); got != test.want {
				t.Errorf("the port is %s, want %s", got, test.want)
			}
		})
	}
}

func TestNextNodeGetsTheSamePort(t *testing.T) {
	for lines, want := range map[string]string{
		"name: a":                        "open",
		"auto-tls: true":                 "open",
		defaultPortLines:                 "closed",
		defaultPortLines + "; ui: false": "closed",

		defaultPortLines + "; listen-client-http-urls: https://127.0.0.1:2381": "closed",
	} {
		t.Run(lines, func(t *testing.T) {
			c, _ := installed(t, strings.Split(lines, "; ")...)
			next, err := runStep(t, "set", strings.Join(c.clusterFlags(false), " "))
			if err != nil {
				t.Fatal(err)
			}
			if got := portOf(t, next); got != want {
				t.Errorf("with %q, the port is %s, want %s", c.clusterFlags(false), got, want)
			}
		})
	}
}

// TestJoinCommandNamesAClosedPort checks the command for a node that is installed already, and so keeps its other
// settings. A new node must get the whole default port from it.
func TestJoinCommandNamesAClosedPort(t *testing.T) {
	c, _ := installed(t, strings.Split(defaultPortLines, "; ")...)
	words := strings.Join(c.clusterFlags(false), " ")

	existing, err := runStep(t, "", words)
	if err != nil {
		t.Fatal(err)
	}
	if got := portOf(t, existing); got != "closed" {
		t.Errorf("with %q, the port of an installed node is %s, want closed", words, got)
	}

	next, err := runStep(t, "set", words)
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range defaultPort() {
		if got := next.Value(key); got != want {
			t.Errorf("with %q, a new node has %s: %q, want %q", words, key, got, want)
		}
	}
}

func TestAdvertisedURLFollowsThePort(t *testing.T) {
	for listen, want := range map[string]string{
		"http://127.0.0.1:2379":                   "",
		"https://0.0.0.0:2379":                    "",
		"https://127.0.0.1:2379,unix:///run/sock": "https://127.0.0.1:2379",
	} {
		c, _ := installed(t, "advertise-client-urls: https://127.0.0.1:2379")
		c.Set("listen-client-urls", listen)

		c.dropStaleAdvertisedURL()
		if got := c.Value("advertise-client-urls"); got != want {
			t.Errorf("after a change to %s, the member advertises %q, want %q", listen, got, want)
		}
	}
}

// TestPackageAddsDataDir has settings that were written before the package was installed, and name only the port.
func TestPackageAddsDataDir(t *testing.T) {
	const url = "http://127.0.0.1:2379"
	for _, hasData := range []bool{false, true} {
		c, _ := installed(t, "STEP=package", "OWN_SETTINGS=true", "listen-client-urls: "+url)
		if hasData {
			writeMember(t, c.dataDir(), url)
		}
		c.Unset("data-dir")
		if _, err := InstallStep(t.Context(), c.Change, Options{}); err != nil {
			t.Fatal(err)
		}

		stored, err := Begin(c.file, io.Discard, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := stored.Value("data-dir"), "/var/lib/limpet"; got != want {
			t.Errorf("with data %t, data-dir is %q, want %q", hasData, got, want)
		}
	}
}
