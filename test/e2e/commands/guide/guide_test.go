//go:build linux

package guide

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const docs = "../../../../docs"

// release is the address at which the guides fetch files.
const release = "https://example.org/v0.12.0/"

// notRun has the command blocks that no test runs, by document and first line, with the reasons.
var notRun = map[string]string{
	"getting-started.md scp token board2: && scp token board3:": "there is no sshd; the test copies the file",
	"getting-started.md make build && PATH=$PWD:$PATH":          "the program is on the PATH already",

	`k3s.md curl -sSfL https://get.k3s.io | K3S_TOKEN="$(sudo cat /etc/rancher/k3s/limpet-token)" sh -s - server`: "" +
		"TestK3sSetupOnTwoBoards in test/e2e/shipping/install types the printed line, with a stand-in for k3s",

	"security.md scp token board2: && scp token board3:": "there is no sshd; the test copies the file",

	"snapshots.md sudo install -m 600 -o limpet /dev/stdin /etc/limpet/s3-secret": "" +
		"there is no bucket; test/e2e/copies/s3 does it with one",

	"revert.md sudo limpet revert --namespace shop --at 14:02": "it needs Kubernetes: see test/e2e/kubernetes/kube",

	"witness.md sudo chown 65532 invite": "" +
		"there is no Docker; TestImageRuns in test/e2e/shipping/release starts a witness in the image",

	"install.md sudo dnf install " + release + "limpet-linux-arm64.rpm": "" +
		"there is no Fedora; test/e2e/shipping/release reads the package",
	"install.md wget " + release + "limpet-linux-arm64.apk": "" +
		"there is no Alpine; test/e2e/shipping/release reads the package",
	"install.md curl -sSfLO " + release + "limpet-oci.tar": "" +
		"there is no Docker; test/e2e/shipping/release takes the image with buildah, and runs it",
	"install.md helm install store " + release + "limpet-chart.tgz --namespace limpet --create-namespace \\": "" +
		"TestStatefulSet in test/e2e/kubernetes/node types it, with a local chart and image",
}

// testedElsewhere has the documents whose commands a test in another package runs.
var testedElsewhere = map[string]string{
	"embedding.md": "TestEmbeddingGuide",

	"k3s.md":        "TestK3s; the tutorials' tests, k3smoves_test.go and k3sreset_test.go in shipping/install",
	"k3s-move.md":   "TestK3sMovesFromEtcd in test/e2e/shipping/install",
	"tutorial.md":   "TestTutorial and TestFailoverOfAddress in test/e2e/shipping/install",
	"patroni.md":    "TestFailoverOfPatroni in test/e2e/shipping/install",
	"kubernetes.md": "TestGuide in test/e2e/kubernetes/kube and TestStatefulSet in test/e2e/kubernetes/node",
	"kubeadm.md":    "TestJoinAndReset, TestExternalEtcd and TestOpenPortIsClosed in test/e2e/kubernetes/node",
	"operations.md": "TestOperations in test/e2e/shipping/install",
	"upgrade.md":    "TestUpgradeSlowAndFull in test/e2e/shipping/install",
	"disk-full.md":  "TestUpgradeSlowAndFull in test/e2e/shipping/install",
	"slow.md":       "TestUpgradeSlowAndFull in test/e2e/shipping/install",
	"memory.md":     "TestUpgradeSlowAndFull in test/e2e/shipping/install",
	"many-sites.md": "TestManySites in test/e2e/shipping/install",
	"ansible.md":    "the tests in ansible_test.go in test/e2e/shipping/install",
	"revert.md":     "TestOnlyBoard in test/e2e/shipping/install",
	"snapshots.md":  "TestSnapshots in test/e2e/shipping/install",
	"places.md":     "TestBucketOfTheManual in test/e2e/shipping/install",
	"install.md":    "TestGuides and TestPackage in test/e2e/shipping/install",
	"witness.md":    "TestWitnessOnOpenWrt and TestWitnessPackage in test/e2e/shipping/install",

	"three-servers.md": "TestThreeServersTutorial in test/e2e/shipping/install",
	"monitoring.md":    "TestThreeServersTutorial in test/e2e/shipping/install",
	"etcd-move.md":     "TestEtcdMove in test/e2e/shipping/install",
	"one-server.md":    "TestOneServerTutorial in test/e2e/shipping/install",
	"small-etcd.md":    "TestSmallEtcdTutorial in test/e2e/shipping/install",
	"failed-node.md":   "TestOperations, TestOnlyBoard and TestBoardDiedBesideWitness in test/e2e/shipping/install",
	"theft.md":         "TestAfterATheft in test/e2e/shipping/install",
	"restore.md":       "TestSnapshots, TestManySites and TestThreeServersTutorial in test/e2e/shipping/install",
}

// blocksNameBoard are the guides in which each block must name its board.
var blocksNameBoard = []string{
	"operations.md", "snapshots.md", "upgrade.md", "slow.md", "disk-full.md", "failed-node.md", "revert.md",
	"restore.md",
}

// guides are the documents with commands, with their number of boards.
var guides = map[string]int{
	"getting-started.md": 3, "k3s.md": 1, "schema.md": 1, "history.md": 1,
	"backup.md": 1, "security.md": 3, "tried.md": 3,
}

// documents returns the command blocks of all documents in docs/ that have some.
func documents(t *testing.T) map[string][]Block {
	t.Helper()
	files, err := filepath.Glob(docs + "/*.md")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]Block{}
	for _, f := range files {
		blocks, err := Blocks(f)
		if err != nil {
			t.Fatal(err)
		}
		blocks = slices.DeleteFunc(blocks, func(b Block) bool { return b.Language != "sh" })
		if len(blocks) > 0 {
			all[filepath.Base(f)] = blocks
		}
	}
	return all
}

// TestEveryCommandIsTested checks that each command block is run by a test, or has a reason in notRun.
func TestEveryCommandIsTested(t *testing.T) {
	left := map[string]bool{}
	for name := range notRun {
		left[name] = true
	}
	for doc, blocks := range documents(t) {
		boards, known := guides[doc]
		if testedElsewhere[doc] != "" {
			t.Logf("%s is run by %s", doc, testedElsewhere[doc])
			boards, known = 3, true
		}
		if !known {
			t.Errorf("%s has commands, and no test runs them", doc)
		}
		for _, b := range blocks {
			if _, err := b.Steps(); err != nil {
				t.Error(err)
			}
			name := doc + " " + b.FirstLine()
			switch {
			case b.Run == "shown" && notRun[name] == "":
				t.Errorf("%s is not run, and notRun has no reason for %q", b.Name(), name)
			case b.Run == "shown":
				delete(left, name)
			case b.Run == "installed":
				t.Logf("%s is run in test/e2e/shipping/install: %s", b.Name(), b.FirstLine())
			}
			switch {
			case b.Where != "" && b.Run == "" && boards != 3:
				t.Errorf("%s is for %s, and the guide has %d", b.Name(), b.Where, boards)
			case b.Where == "" && slices.Contains(blocksNameBoard, doc):
				t.Errorf("%s does not say on which board it belongs: write **On board1:** or the like above it", b.Name())
			}
		}
	}
	for name := range left {
		t.Errorf("notRun has %q, which is in no guide", name)
	}
}

// limpetCall matches a call of limpet: its subcommands, and the rest of the command.
var limpetCall = regexp.MustCompile(`(?:^|[\s(;&|])limpet ((?:[a-z][a-z0-9-]* ?)+)([^|&;\n]*)`)

// flagUse matches a flag in a command.
var flagUse = regexp.MustCompile(`(?:^|\s)--([a-z0-9-]+)`)

// reference returns docs/reference.md, which is generated from the code, as a whole and by command.
func reference(t *testing.T) (whole string, commands map[string]string) {
	t.Helper()
	text, err := os.ReadFile(docs + "/reference.md")
	if err != nil {
		t.Fatal(err)
	}
	commands = map[string]string{}
	for _, part := range strings.Split(string(text), "\n### limpet ")[1:] {
		name, body, _ := strings.Cut(part, "\n")
		commands[name] = body
	}
	return string(text), commands
}

// TestCommandsAreInTheReference checks that docs/reference.md has the commands and flags of every call of
// limpet in the guides, including those that are not run.
func TestCommandsAreInTheReference(t *testing.T) {
	_, commands := reference(t)
	calls := 0
	for doc, blocks := range documents(t) {
		if doc == "kubernetes.md" { // commands in containers, through kubectl
			continue
		}
		for _, b := range blocks {
			for _, found := range limpetCall.FindAllStringSubmatch(strings.ReplaceAll(b.Text, "\\\n", " "), -1) {
				words := strings.Fields(found[1])
				used := len(words)
				for used > 0 && commands[strings.Join(words[:used], " ")] == "" {
					used--
				}
				name := strings.Join(words[:used], " ")
				calls++
				switch {
				case words[0] == "is": // not a call, but output after systemctl start limpet
				case used == 0:
					t.Errorf("%s: the command limpet %s does not exist", b.Name(), found[1])
				case name == "etcdctl": // docs/reference.md does not have etcdctl's flags
				case used < len(words) && !takesArguments(commands[name], name):
					t.Errorf("%s: limpet %s takes no %v", b.Name(), name, words[used:])
				default:
					for _, f := range flagUse.FindAllStringSubmatch(found[2], -1) {
						takes := commands[name]
						if name == "config set" { // it also accepts all flags of limpet server
							takes += commands["server"]
						}
						if strings.Contains(takes, "And the flags for S3 stores") && strings.HasPrefix(f[1], "s3-") {
							takes += commands["snapshot list"]
						}
						if f[1] != "help" && !strings.Contains(takes, "`--"+f[1]+"`") {
							t.Errorf("%s: limpet %s has no flag --%s", b.Name(), name, f[1])
						}
					}
				}
			}
		}
	}
	if calls < 50 {
		t.Errorf("found only %d calls of limpet in the guides", calls)
	}
}

// takesArguments reports whether a command has arguments, according to its section in the reference.
func takesArguments(reference, name string) bool {
	return strings.Contains(reference, "    limpet "+name+" [flags] ")
}

// foreignFlags are flags of other programs that guides mention.
var foreignFlags = []string{
	"etcd-prefix", "etcd-servers", // of kube-apiserver
	"reset-then-reuse-values", "force-conflicts", // of Helm
	"keep-data", "delete-snapshots", "cluster-init", "no-block", "allow-unsigned-rpm", "restore-from",
	"restore-at", "restore-revision", "restore-cluster", "restore-member", "witness", "set", "image",
	"disable-agent", "datastore-", "secrets-encryption", "resolv-conf", "default-local-storage-path", "cluster-cidr",
	"delete-after", "server", "user-id",
}

// TestFlagsAreInTheReference checks that every flag mentioned in a guide exists.
func TestFlagsAreInTheReference(t *testing.T) {
	whole, _ := reference(t)
	for doc := range documents(t) {
		text, err := os.ReadFile(filepath.Join(docs, doc))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range regexp.MustCompile("`--([a-z0-9-]+)").FindAllStringSubmatch(string(text), -1) {
			if !strings.Contains(whole, "`--"+f[1]+"`") && !slices.Contains(foreignFlags, f[1]) {
				t.Errorf("%s mentions the flag --%s, which no command has", doc, f[1])
			}
		}
	}
}

func TestGettingStarted(t *testing.T)   { runGuide(t, "getting-started.md") }
func TestK3s(t *testing.T)              { runGuide(t, "k3s.md", "Configure k3s by hand") }
func TestSchema(t *testing.T)           { runGuide(t, "schema.md") }
func TestContinuousBackup(t *testing.T) { runGuide(t, "backup.md") }
func TestTried(t *testing.T)            { runGuide(t, "tried.md") }
func TestHistory(t *testing.T)          { runGuide(t, "history.md") }

// These two parts of docs/security.md begin with different clusters.
func TestPeerTLS(t *testing.T)  { runGuide(t, "security.md", "TLS between members") }
func TestSecurity(t *testing.T) { runGuide(t, "security.md", "TLS for clients", "Users", "Browsers") }

// runGuide runs the commands of a guide, or of some of its sections, on as many machines as the guide has boards.
func runGuide(t *testing.T, doc string, sections ...string) {
	for tool, from := range map[string]string{"bash": "bash", "curl": "curl", "sqlite3": "sqlite3", "unshare": "util-linux"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is missing, which the guides need: install the Debian package %s", tool, from)
		}
	}
	t.Parallel() // the tests mostly wait
	net := hosts.New(t, guides[doc])
	limpet := proc.Binary(t, proc.Limpet)
	var names strings.Builder
	for i, h := range net.Hosts() {
		fmt.Fprintf(&names, "%s board%d\n", h.IP(), i+1)
	}
	boards := map[string]*machine{}
	for i, h := range net.Hosts() {
		name := fmt.Sprint("board", i+1)
		boards[name] = newMachine(t, h, name, limpet, names.String())
	}
	on := func(where string) []*machine {
		switch where {
		case "":
			return []*machine{boards["board1"]}
		case "boards":
			return []*machine{boards["board1"], boards["board2"], boards["board3"]}
		}
		return []*machine{boards[where]}
	}
	blocks, err := Blocks(filepath.Join(docs, doc), sections...)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range blocks {
		if b.Language != "sh" {
			continue
		}
		switch b.Run {
		case "installed":
			continue
		case "shown":
			if copied := scpCommand.FindStringSubmatch(b.FirstLine()); copied != nil {
				copyFile(t, boards, copied[1])
			}
			continue
		}
		steps, err := b.Steps()
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range steps {
			for _, m := range on(b.Where) {
				m.runStep(b.File, s)
			}
		}
	}
}

// scpCommand matches a command that copies a file to the other boards.
var scpCommand = regexp.MustCompile(`^scp (?:-p )?(\S+) board[23]:`)

// copyFile copies a secret file from board1 to the others.
func copyFile(t *testing.T, boards map[string]*machine, path string) {
	t.Helper()
	boards["board1"].runStep("copy", Step{Command: "cp " + path + " /run/guide/copied"})
	text, err := os.ReadFile(filepath.Join(boards["board1"].dir, "copied"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"board2", "board3"} {
		if err := os.WriteFile(filepath.Join(boards[name].dir, "copied"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		boards[name].runStep("copy", Step{Command: "cp /run/guide/copied " + path + " && chmod 600 " + path})
	}
}
