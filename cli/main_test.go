package cli

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/serverflags"
	"limpet/server"
)

// cleanEnv removes limpet's variables and the installed member until the test ends.
func cleanEnv(t *testing.T) {
	t.Helper()
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if strings.HasPrefix(name, "ETCD") || strings.HasPrefix(name, "LIMPET") {
			t.Setenv(name, "") // restores the value when the test ends
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Setenv("K3S_CONFIG_FILE", filepath.Join(t.TempDir(), "config.yaml"))
	before := connect.InstalledConfigFile
	t.Cleanup(func() { connect.InstalledConfigFile = before })
	connect.InstalledConfigFile = filepath.Join(t.TempDir(), "none")
}

// readServerFlags returns the configuration that limpet server makes of a command line, a file and the
// environment, and the messages about it for the log. The configuration is not validated.
func readServerFlags(t *testing.T, args ...string) (cfg server.Config, notes []string, err error) {
	t.Helper()
	app := newApp("v1", new(bytes.Buffer))
	for _, c := range app.Commands {
		if c.Name != "server" {
			continue
		}
		c.Action = func(c *cli.Context) error {
			r, err := serverflags.Read(c, serverflags.Settings())
			if err != nil {
				return err
			}
			cfg = r.Config
			for _, n := range r.Messages {
				notes = append(notes, strings.TrimSpace(fmt.Sprintln(append([]any{n.Text}, n.Attrs...)...)))
			}
			return nil
		}
	}
	err = cmdline.Execute(app, append([]string{"limpet", "server"}, args...))
	return cfg, notes, err
}

// mustReadServerFlags returns the configuration without the list of flags that were set, which TestChosen
// checks.
func mustReadServerFlags(t *testing.T, args ...string) server.Config {
	t.Helper()
	cfg, _, err := readServerFlags(t, args...)
	if err != nil {
		t.Fatalf("limpet server %s: %v", strings.Join(args, " "), err)
	}
	cfg.Chosen = nil
	return cfg
}

// parsing is held while a command line is parsed, since all programs of urfave/cli share the flag --help.
var parsing sync.Mutex

// limpet runs a command line and returns what it prints. It may be called concurrently, but not to print help.
func limpet(args ...string) (out string, err error) {
	var b bytes.Buffer
	parsing.Lock()
	parsed := sync.OnceFunc(parsing.Unlock)
	defer parsed()
	app := newApp("v1", &b)
	beforeActions(app.Commands, parsed)
	err = cmdline.Execute(app, append([]string{"limpet"}, args...))
	return b.String(), err
}

// beforeActions makes the actions of these commands and of their subcommands call first.
func beforeActions(commands []*cli.Command, first func()) {
	for _, command := range commands {
		beforeActions(command.Subcommands, first)
		if action := command.Action; action != nil {
			command.Action = func(c *cli.Context) error {
				first()
				return action(c)
			}
		}
	}
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// wantError compares an error with want. If want ends with …, only its beginning must match.
func wantError(t *testing.T, err error, want string) {
	t.Helper()
	begin, open := strings.CutSuffix(want, "…")
	switch {
	case err == nil:
		t.Errorf("got no error, want %s", want)
	case open && !strings.HasPrefix(err.Error(), begin), !open && err.Error() != want:
		t.Errorf("\n got %s\nwant %s", err, want)
	case strings.Contains(err.Error(), "\n"):
		t.Errorf("got more than one sentence: %s", err)
	}
}

// writeMember writes files like those of a member with a token.
func writeMember(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"token": oneToken + "\n", "limpet.json": "{}"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
