package copies

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"limpet/archive"
	"limpet/certs/certtest"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/internal/clitest"
	"limpet/cli/serverflags"
	"limpet/internal/testbed/membertest"
	"limpet/internal/testbed/sim"
	"limpet/server"
	"limpet/server/servertest"
	"limpet/testtime"
)

// card is the disk of a machine, below a temporary directory. Its service manager only records what it is told.
type card struct {
	t     *testing.T
	root  string
	tools string // has systemctl, its log, and a file for each service that runs
	place string // the backup destination
	peer  string // the member's peer URL

	publicKey string
}

const fakeSystemctl = `#!/bin/sh
for name; do :; done
case $1 in
show) [ "$4" != ActiveState ] || { read -r state <"${0%/*}/$name" && echo "$state"; } ;;
stop) echo inactive >"${0%/*}/$name" && echo "stop $name" >>"${0%/*}/log" ;;
start | restart) echo active >"${0%/*}/$name" && echo "start $name" >>"${0%/*}/log" ;;
esac
`

// newCard returns an empty card, on which the test is root and has the recovery key.
func newCard(t *testing.T) *card {
	cleanEnv(t)
	recovery, public, _ := archive.NewKey()
	c := &card{t: t, root: sim.TempDir(t), place: sim.TempDir(t), publicKey: public}
	c.use(t)
	t.Setenv("LIMPET_RECOVERY_KEY", recovery)
	return c
}

// use makes c the card of this machine during t, which may be a subtest. No service runs.
func (c *card) use(t *testing.T) {
	outer, outerTools := c.t, c.tools
	c.t, c.tools = t, t.TempDir()
	c.must(os.WriteFile(filepath.Join(c.tools, "systemctl"), []byte(fakeSystemctl), 0o700))
	t.Setenv("PATH", c.tools)
	t.Setenv("INSTALL_LIMPET_SYSTEMD_DIR", c.path("units"))
	connect.InstalledConfigFile = c.config() // cleanEnv restores it

	noInput, err := os.Open(os.DevNull)
	c.must(err)
	stdin, wasRoot := os.Stdin, isRoot
	os.Stdin = noInput
	isRoot = func() bool { return true }
	t.Cleanup(func() {
		c.t, c.tools = outer, outerTools
		os.Stdin, isRoot = stdin, wasRoot
		_ = noInput.Close()
	})
}

func (c *card) must(errs ...error) {
	c.t.Helper()
	membertest.Must(c.t, errs...)
}

func (c *card) path(name string) string { return filepath.Join(c.root, name) }
func (c *card) config() string          { return c.path("etc/kitchen/config.yaml") }
func (c *card) dataDir() string         { return c.path("lib/kitchen") }
func (c *card) read(name string) string { return clitest.FileContent(c.t, c.path(name)) }

func (c *card) write(name, content string) string {
	c.t.Helper()
	path := c.path(name)
	c.must(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o600))
	return path
}

// wipe gives the machine a new card.
func (c *card) wipe() { c.must(os.RemoveAll(c.root), os.Mkdir(c.root, 0o755)) }

// configure writes the settings of a member with a TLS key and an included file. Both are different for each site.
func (c *card) configure(site string, more ...string) {
	pair := certtest.NewCA(c.t, site).Issue(certtest.Leaf{CN: site, Usages: certtest.Both})
	c.peer = "http://" + servertest.FreeAddr(c.t)
	lines := []string{
		"name: board", "cluster-name: " + site, "data-dir: " + c.dataDir(),
		"listen-peer-urls: " + c.peer, "initial-advertise-peer-urls: " + c.peer,
		"listen-client-urls: http://" + servertest.FreeAddr(c.t) + ",https://" + servertest.FreeAddr(c.t),
		"cert-file: " + c.write("etc/tls/server.crt", clitest.FileContent(c.t, pair.CertFile)),
		"key-file: " + c.write("etc/tls/server.key", clitest.FileContent(c.t, pair.KeyFile)),
		"backup: " + c.place, "backup-public-key: " + c.publicKey, fmt.Sprint("backup-interval: ", shortestInterval),
		"backup-include: " + c.write("srv/shop.yaml", site),
	}
	c.write("etc/kitchen/config.yaml", strings.Join(append(lines, more...), "\n")+"\n")
}

// start runs the member with the settings on the card.
func (c *card) start() (at string, stop func()) {
	c.t.Helper()
	cfg, err := serverflags.ReadFileAsServer(c.config())
	c.must(err)
	_, stop = runMember(c.t, cfg.DataDir, func(into *server.Config) { *into = cfg })
	return strings.TrimPrefix(cfg.ListenClientURLs[0], "http://"), stop
}

// backUp runs the member until its backup has these keys and values, its settings and its files.
func (c *card) backUp(pairs ...string) {
	c.t.Helper()
	at, stop := c.start()
	defer stop()
	for pair := range slices.Chunk(pairs, 2) {
		_, err := connectTo(c.t, at).Put(c.t.Context(), pair[0], pair[1])
		c.must(err)
	}

	if c.setting("backup-include") != "" {
		mustRun(c.t, "backup", "send-files")
	}
	awaitShipped(c.t)(at)
	testtime.Until(c.t, "the backup to have the settings", func() bool {
		out, _ := limpet("restore", "--data-dir", newDataDir(c.t), "--cluster", c.setting("cluster-name"), "-o", "json")
		return strings.Contains(out, `"settings_of"`)
	})
}

func (c *card) setting(key string) string {
	doc, err := serverflags.ReadDocument(c.config(), []byte(clitest.FileContent(c.t, c.config())))
	c.must(err)
	return doc.Value(key)
}

// wantValue starts the member, and reads a key.
func (c *card) wantValue(key, want string) {
	c.t.Helper()
	at, stop := c.start()
	defer stop()
	got, err := connectTo(c.t, at).Get(c.t.Context(), key)
	if err != nil || got.Count != 1 || string(got.Kvs[0].Value) != want {
		c.t.Errorf("%s: got %v and %v, want %q", key, got, err, want)
	}
}

// install adds the service of install.sh. The service manager then says that it and k3s run.
func (c *card) install() {
	me, err := user.Current()
	c.must(err)
	c.write("bin/kitchen-uninstall.sh", "")
	c.write("units/kitchen.service",
		fmt.Sprintf("ExecStart=%s server --config-file %s\nUser=%s\n", c.path("bin/limpet"), c.config(), me.Username))
	c.setState("kitchen", "active")
	c.setState("k3s", "active")
}

func (c *card) setState(service, state string) {
	c.must(os.WriteFile(filepath.Join(c.tools, service), []byte(state+"\n"), 0o600))
}

// wantServiceLog checks the starts and stops since the last call.
func (c *card) wantServiceLog(want ...string) {
	c.t.Helper()
	log := filepath.Join(c.tools, "log")
	got := strings.ReplaceAll(strings.TrimSpace(clitest.FileContent(c.t, log)), "\n", ", ")
	if got != strings.Join(want, ", ") {
		c.t.Errorf("the service manager got %q, want %q", got, want)
	}
	c.must(os.RemoveAll(log))
}

// answer makes the standard input a terminal on which a line is typed.
func (c *card) answer(line string) {
	terminal, keyboard := clitest.OpenTerminal(c.t)
	_, err := keyboard.WriteString(line + "\n")
	c.must(err)
	os.Stdin = terminal // use restores it
}

// run runs a command line, and returns both of its outputs.
func (c *card) run(line string) (string, error) {
	var out bytes.Buffer
	app := newApp("v1", &out)
	app.ErrWriter = &out
	words := strings.NewReplacer("ROOT", c.root, "PLACE", c.place, "CONFIG", c.config(), "DATA", c.dataDir())
	err := cmdline.Execute(app, strings.Fields("limpet "+words.Replace(line)))
	return out.String(), err
}

func (c *card) mustRun(line string) string {
	c.t.Helper()
	out, err := c.run(line)
	if err != nil {
		c.t.Fatalf("limpet %s: %v\n%s", line, err, out)
	}
	return out
}

// files returns the mode of everything on the card, and the hash of each file.
func (c *card) files() map[string]string {
	files := map[string]string{}
	c.must(filepath.Walk(c.root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		files[path] = info.Mode().String()
		if info.Mode().IsRegular() {
			files[path] += fmt.Sprintf(" %x", sha256.Sum256([]byte(clitest.FileContent(c.t, path))))
		}
		return nil
	}))
	return files
}

// wantError runs a command line that must fail with a text. It returns the whole error.
func (c *card) wantError(line, text string) string {
	c.t.Helper()
	out, err := c.run(line)
	if err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("limpet %s: got %v, want %q\n%s", line, err, text, out)
	}
	return err.Error()
}

// wantRefusal is wantError for a command that must change no file.
func (c *card) wantRefusal(line, text string) string {
	c.t.Helper()
	before := c.files()
	refusal := c.wantError(line, text)

	after := c.files()
	for path := range before {
		after[path] = cmp.Or(after[path], "missing")
	}
	for path, got := range after {
		if got != before[path] {
			c.t.Errorf("limpet %s: %s is %q, and was %q", line, path, got, before[path])
		}
	}
	return refusal
}
