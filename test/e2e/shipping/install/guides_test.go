//go:build linux

package install

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"limpet/test/e2e/commands/guide"
)

// docs is the folder with the guides, relative to this package.
const docs = repository + "/docs"

// installedBlocks returns the blocks of a guide that are meant for machines with limpet installed.
func installedBlocks(t *testing.T, doc string) []guide.Block {
	t.Helper()
	all, err := guide.Blocks(filepath.Join(docs, doc))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(b guide.Block) bool { return b.Run != "installed" })
}

// blockTexts returns the texts of the installedBlocks.
func blockTexts(t *testing.T, doc string) (blocks []string) {
	t.Helper()
	for _, b := range installedBlocks(t, doc) {
		blocks = append(blocks, strings.TrimSpace(b.Text))
	}
	return blocks
}

// blockWith returns the first of the installedBlocks that contains a text.
func blockWith(t *testing.T, doc, text string) guide.Block {
	t.Helper()
	for _, b := range installedBlocks(t, doc) {
		if strings.Contains(b.Text, text) {
			return b
		}
	}
	t.Fatalf("%s has no block with %q", doc, text)
	return guide.Block{}
}

// runGuideText runs a text from a guide in the folder with install.sh, with the mirror's address in place of
// the example one. It returns the output.
func (m *Machine) runGuideText(from *Mirror, block string, env ...string) string {
	m.t.Helper()
	here := strings.ReplaceAll(block, "https://example.org", from.URL)
	return m.Start("a guide", "cd /root/here\n"+here, append([]string{"INSTALL_LIMPET_MIRROR=" + from.URL}, env...)...).MustSucceed()
}

// TestGuides runs the commands for install.sh in the guides: an installation from the network and one from
// files, each uninstalled again; then three machines, an upgrade, and one machine that leaves.
func TestGuides(t *testing.T) {
	t.Parallel()
	begin := blockTexts(t, "install.md")
	for doc, want := range map[string]int{"install.md": 9} {
		if got := blockTexts(t, doc); len(got) != want {
			t.Fatalf("%s has %d blocks for installed machines, want %d: %q", doc, len(got), want, got)
		}
	}
	others, err := filepath.Glob(docs + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range others {
		// k3smoves_test.go runs those about k3s, and TestPackage those in the second half of install.md.
		// TestWitnessOnOpenWrt and TestWitnessPackage run those in witness.md.
		known := []string{
			"install.md", "k3s.md", "witness.md", "tutorial.md", "k3s-move.md", "patroni.md", "three-servers.md",
			"monitoring.md", "restore.md", "theft.md", "security.md", "one-server.md",
			"small-etcd.md",
			"places.md",
			"etcd-move.md", "ansible.md",
		}
		if doc := filepath.Base(path); !slices.Contains(known, doc) && len(blockTexts(t, doc)) > 0 {
			t.Errorf("%s has blocks for installed machines, which no test runs: %q", doc, blockTexts(t, doc))
		}
	}
	// TestNewCard runs begin[3].
	files, network, three, leave := begin[0], begin[1], begin[2], begin[4]
	last := leave + " --force"

	n, all := newMachines(t, 3)
	from := newMirror(t, n)
	for _, m := range all {
		m.copyInstaller()
	}
	for m, block := range map[*Machine]string{all[0]: network, all[1]: files} {
		m.runGuideText(from, block)
		m.checkRunning("limpet", older)
		m.Must("etcdctl put greeting hello")
		m.runGuideText(from, last)
		if m.Exists("/usr/local/bin/limpet") || m.Exists("/var/lib/limpet") {
			t.Errorf("on %s the program or its data are still there after %s", m.Name(), last)
		}
	}

	var orders []*Script
	next := regexp.MustCompile(`LIMPET_TOKEN=TOKEN .*`).FindString(all[0].runGuideText(from, three))
	next = strings.Replace(next, "=TOKEN", "="+all[0].Must("limpet token show"), 1)
	for _, m := range all[1:] {
		orders = append(orders, m.Start("a guide", "cd /root/here\n"+next))
	}
	for _, o := range orders {
		o.MustSucceed()
	}
	for _, m := range all {
		m.waitMembers(3)
		m.checkRunning("limpet", older)
	}
	from.SetStable(newer)
	all[0].Must("etcdctl put before upgrade")
	for _, m := range all {
		m.Install(from, "").MustSucceed()
		m.checkRunning("limpet", newer)
		m.waitValue("before", "upgrade")
	}
	all[2].runGuideText(from, leave)
	all[0].waitMembers(2)
}
