package copies

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"limpet/internal/point"
	"limpet/internal/point/pointtest"
	"limpet/trust"
)

// newCardOfTwoSites returns an empty card whose destination has paris, and then berlin. It also returns berlin's key.
func newCardOfTwoSites(t *testing.T) (c *card, key string) {
	c = newCard(t)
	for _, site := range []string{"paris", "berlin"} {
		c.configure(site)
		c.backUp("site", site)
		key = c.read("etc/tls/server.key")
		c.wipe()
	}
	return c, key
}

func (c *card) wantBerlin(key string) {
	c.t.Helper()
	c.mustRun(machineJob + "--cluster berlin")
	if c.read("etc/tls/server.key") != key || c.read("srv/shop.yaml") != "berlin" {
		c.t.Error("the restore of berlin has kept a file of paris")
	}
	if name := c.setting("cluster-name"); name != "berlin" {
		c.t.Errorf("the restored cluster is named %q, want berlin", name)
	}
	if c.read("etc/kitchen/config.yaml.restoring") != "" {
		c.t.Error("the restore has left its marker")
	}
}

// TestWrongSiteLeavesNothing fails before the database is built, and after all files are written.
func TestWrongSiteLeavesNothing(t *testing.T) {
	c, key := newCardOfTwoSites(t)
	c.write("etc/kitchen/config.yaml", "max-txn-ops: 200\n")
	c.wantRefusal(machineJob+"--cluster paris --rev 99", "it has:")

	c.failLate(machineJob+"--cluster paris", func() {})
	c.wantBerlin(key)
}

// failLate runs a restore whose disk fails when the database is to get its name, and calls atFailure then. Nothing may
// change outside the data directory, which the next restore clears.
func (c *card) failLate(line string, atFailure func()) {
	c.t.Helper()
	hook := point.Hook
	defer func() { point.Hook = hook }()
	point.Hook = func(path, operation string, isStep bool) error {
		if operation != "rename" || !strings.HasPrefix(path, c.dataDir()+"/") || !strings.Contains(path, ".db") {
			return hook(path, operation, isStep)
		}
		atFailure()
		return syscall.EIO
	}

	before := c.files()
	if _, err := c.run(line); !errors.Is(err, syscall.EIO) {
		c.t.Fatalf("limpet %s: got %v, want the error of the disk", line, err)
	}
	after := c.files()
	maps.DeleteFunc(after, func(path, _ string) bool { return strings.HasPrefix(path, c.path("lib")) })
	if !maps.Equal(before, after) {
		c.t.Errorf("limpet %s has left\n%v\nwant\n%v", line, after, before)
	}
}

// TestPowerCutInARestoreOfTheWrongSite goes on in both ways that the next restore names.
func TestPowerCutInARestoreOfTheWrongSite(t *testing.T) {
	c, key := newCardOfTwoSites(t)
	disk := pointtest.Watch(t, c.root, "lock", "*-wal", "*.import", "lib")
	var cut string
	c.failLate(machineJob+"--cluster paris", func() { cut = disk.Cut() })
	disk.WantSynced()
	disk.Stop()
	boot := func() {
		c.wipe()
		c.must(os.CopyFS(c.root, os.DirFS(cut)))
	}

	boot()
	c.mustRun(machineJob + "--cluster paris")
	c.wantValue("site", "paris")

	boot()
	refusal := c.wantRefusal(machineJob+"--cluster berlin", "an interrupted restore")
	_, line, _ := strings.Cut(refusal, "\n    sudo ")
	remove := exec.Command("/bin/sh", "-c", line)
	remove.Env = []string{"PATH=/usr/bin:/bin"}
	c.must(remove.Run())
	c.wantBerlin(key)
}

// TestFailedRestorePutsLinksBack has the settings in another directory. A write replaces the link to them.
func TestFailedRestorePutsLinksBack(t *testing.T) {
	c, key := newCardOfTwoSites(t)
	c.must(os.MkdirAll(c.path("etc/kitchen"), 0o755))
	c.must(os.Symlink(c.write("ssd/config.yaml", "max-txn-ops: 200\n"), c.config()))

	// The simulated disk of pointtest has no links.
	hook, isLinkSynced := point.Hook, false
	t.Cleanup(func() { point.Hook = hook })
	point.Hook = func(path, operation string, isStep bool) error {
		switch {
		case operation == "sync" && path == filepath.Dir(c.config()):
			_, err := os.Readlink(c.config())
			isLinkSynced = err == nil
		case operation == "remove" && path == c.config()+".restoring" && !isLinkSynced:
			t.Error("a power cut could keep the removal of the marker, and lose the link")
		}
		return hook(path, operation, isStep)
	}

	c.failLate(machineJob+"--cluster paris", func() {})
	point.Hook = hook
	c.wantBerlin(key)
}

// TestFailedUndoKeepsTheOldToken has a disk that takes no more writes, but still deletes files.
func TestFailedUndoKeepsTheOldToken(t *testing.T) {
	c, _ := newCardOfTwoSites(t)
	old := trust.GenerateToken() + "\n"
	token := c.write("etc/kitchen/token", old)

	hook, isFull := point.Hook, false
	t.Cleanup(func() { point.Hook = hook })
	point.Hook = func(path, operation string, isStep bool) error {
		isFull = isFull || strings.HasPrefix(path, c.dataDir()+"/") && c.read("etc/kitchen/token.before") != ""
		if isFull && operation == "write" {
			return syscall.ENOSPC
		}
		return hook(path, operation, isStep)
	}

	peer := strings.Replace(c.peer, "http:", "https:", 1)
	withToken := " --token " + trust.GenerateToken() + " --initial-advertise-peer-urls " + peer
	c.wantError(machineJob+"--cluster paris"+withToken+" -- --listen-peer-urls "+peer, "has left files behind")
	if c.read("etc/kitchen/token") != old && c.read("etc/kitchen/token.before") != old {
		t.Errorf("the old token is neither in %s nor in its copy", token)
	}
}
