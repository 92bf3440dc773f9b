//go:build linux

package install

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"limpet/test/e2e/commands/guide"
	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
)

// withCloudInit names a package that cloud-init needs under a virtual name, which debootstrap does not resolve.
var withCloudInit = debianVariant{
	packages: slices.Concat(withSystemd.packages, []string{"cloud-init", "python3-cffi-backend"}),
}

// TestManySites types docs/many-sites.md. Two sites have one image, one host name, one bucket folder and one key.
// With E2E_LONG, the real cloud-init runs the user data at a boot.
func TestManySites(t *testing.T) {
	t.Parallel()
	requirePrograms(t)
	variant, binds := withSystemd, []string(nil)
	if os.Getenv("E2E_LONG") != "" {
		variant, binds = withCloudInit, []string{bindCloudSettings(t)}
	}
	n := hosts.New(t, 4)
	from, endpoint := newMirror(t, n), startBucket(t, n.Hosts()[3], "sites")
	var cards []*Machine
	for _, h := range n.Hosts()[:3] {
		partition := "--bind=" + openTempDir(t) + ":/run/partition"
		m := bootMachines(t, variant, []*hosts.Host{h}, append(binds, partition)...)[0]
		m.Must("hostname board1 && hostname >/etc/hostname && echo 127.0.1.1 board1 >>/etc/hosts")
		m.mountAtEachBoot("/run/partition", "/data")
		cards = append(cards, m)
	}
	berlin, paris, spare := cards[0], cards[1], cards[2]
	pasted := []string{"https://s3.example.org", endpoint}
	block := func(page, section string) string {
		return strings.NewReplacer(pasted...).Replace(manySitesBlock(t, page, section))
	}
	section := func(name string) string { return block("many-sites.md", name) }

	spare.addSudoUser()
	spare.AsUser(from, "curl -sSfLO https://example.org/install.sh\n"+section("Make the image")).MustSucceed()
	spare.Must("tar -cf /run/image --exclude=machine-id --exclude=hosts --exclude=cloud etc usr/local home")
	for _, m := range cards[:2] {
		m.Write("/run/image", spare.Read("/run/image"), 0o600)
		m.Must("tar -xf /run/image --numeric-owner && systemctl daemon-reload")
	}
	said := spare.AsUser(from, section("Make the key")).MustSucceed()
	pasted = append(pasted, "PUBLIC", lastLines(said, 1))

	// paris ships last, so the newest backup is not the wanted one.
	for i, name := range []string{"berlin", "paris"} {
		cards[i].runUserData(strings.ReplaceAll(section("Name the site"), "berlin", name))
		cards[i].Must("etcdctl put site " + name)
	}
	token := berlin.Must("limpet token show")
	if token == paris.Must("limpet token show") {
		t.Error("both sites have the same token")
	}

	berlin.Write(readOnlyRootFile, "", 0o644)
	reboot(berlin)
	berlin.waitOutput("touch /etc/forgotten && etcdctl put root read-only", "OK")
	berlin.waitDoctor(section("A read-only root"), 0, "is healthy")
	reboot(berlin)
	berlin.Must("test ! -e /etc/forgotten")
	berlin.waitValue("root", "read-only")
	berlin.waitOutput("limpet backup status", "up to date")
	berlin.Poweroff()
	paris.Must("etcdctl put later 1 && systemctl restart limpet")
	paris.waitDoctor("limpet doctor", 0, "is healthy")

	userData := commandsOfUserData(t, section("Name the site"))
	spare.Start("user data", userData).MustFail("another cluster named berlin")
	spare.Must("! systemctl is-active limpet && ! systemctl is-enabled limpet && test ! -e /data/limpet")

	restore := block("restore.md", "A node from a disk image")
	unnamed := strings.ReplaceAll(restore, "--cluster-name berlin", "")
	checkSays(t, spare.AsUser(from, unnamed).MustFail("berlin"), "paris")
	spare.AsUser(from, restore).MustSucceed()
	spare.waitValue("site", "berlin")
	spare.waitValue("root", "read-only")
	spare.checkSettings("data-dir: /data/limpet")
	checkSays(t, spare.Must("limpet token show"), token)
	spare.Start("user data", userData).MustSucceed()
	spare.waitValue("site", "berlin")
	spare.waitDoctor("limpet doctor", 0, "is healthy")
}

// manySitesBlock returns the text of the block in a section of a page.
func manySitesBlock(t *testing.T, page, section string) string {
	t.Helper()
	blocks, err := guide.Blocks(filepath.Join(docs, page))
	if err != nil {
		t.Fatal(err)
	}
	blocks = slices.DeleteFunc(blocks, func(b guide.Block) bool { return b.Section != section })
	if len(blocks) != 1 {
		t.Fatalf("the section %q has %d blocks, want one", section, len(blocks))
	}
	return blocks[0].Text
}

// startBucket starts an S3 store with one bucket and the keys ACCESS and SECRET. It returns the endpoint.
func startBucket(t *testing.T, h *hosts.Host, bucket string) string {
	t.Helper()
	root, address := t.TempDir(), h.Addr(9000)
	if err := os.Mkdir(filepath.Join(root, bucket), 0o700); err != nil {
		t.Fatal(err)
	}
	h.Start("versitygw", proc.Binary(t, "versitygw"), "--quiet", "--access", "ACCESS", "--secret", "SECRET",
		"--port", address, "posix", "--sidecar", t.TempDir(), root)
	return "http://" + address
}

// bindCloudSettings returns an option of systemd-nspawn with which cloud-init reads only local files.
func bindCloudSettings(t *testing.T) string {
	t.Helper()
	const settings = "datasource_list: [NoCloud]\nnetwork: {config: disabled}\n"
	file := filepath.Join(t.TempDir(), "test.cfg")
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	return "--bind-ro=" + file + ":/etc/cloud/cloud.cfg.d/99-test.cfg"
}

// runUserData boots the machine with this user data. If the machine has no cloud-init, it only runs the commands.
func (m *Machine) runUserData(text string) {
	m.t.Helper()
	if m.Exists("/etc/cloud") {
		m.Write("/var/lib/cloud/seed/nocloud/meta-data", "instance-id: one\nlocal-hostname: board1\n", 0o600)
		m.Write("/var/lib/cloud/seed/nocloud/user-data", text, 0o600)
		reboot(m)
		m.t.Log(m.Start("cloud-init", "cloud-init status --wait; cat /var/log/cloud-init-output.log").MustSucceed())
		return
	}
	m.Start("user data", commandsOfUserData(m.t, text)).MustSucceed()
}

func commandsOfUserData(t testing.TB, text string) string {
	t.Helper()
	var data struct {
		Commands []string `json:"runcmd"`
	}
	if err := yaml.UnmarshalStrict([]byte(text), &data); err != nil {
		t.Fatal(err)
	}
	return strings.Join(data.Commands, "\n")
}
