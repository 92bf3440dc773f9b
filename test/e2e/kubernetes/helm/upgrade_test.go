package helm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"limpet/test/e2e/kubernetes/kube"
)

// plainChartCommit is v0.11.0, the last release whose chart had plain HTTP by default.
const plainChartCommit = "82d3c013"

// step is a command of an owner. new and old stand for helm upgrade --install with that chart.
type step struct {
	command string
	refusal string // has a text of each reason, separated by ;. The StatefulSet must stay as it is
	want    string // texts in the StatefulSet or the output, separated by ;. One that begins with ! must be missing
}

const (
	hasTLS, isPlain = "https://0.0.0.0:2379", "http://0.0.0.0:2379"
	everything      = " --set replicas=5,tls=true,backup.place=s3://boards/a,backup.publicKey=age1x,s3.bucket=boards"
	keepsEverything = "replicas: 5;" + hasTLS + ";s3://boards/a;age1x;LIMPET_S3_BUCKET"
	newImage        = " --set image=limpet:next"
)

var upgrades = map[string][]step{
	"new": {
		{command: "new", want: hasTLS + ";replicas: 3;limpet cert client;https://limpet-client"},
		{command: "new" + newImage, want: hasTLS},
		{command: "new --reuse-values", want: hasTLS},
		{command: "new --set tls=false", want: isPlain + ";!limpet cert client;http://limpet-client"},
		{command: "new" + newImage, want: isPlain},
		{command: "new --set tls=true", want: hasTLS},
	},
	"plain": {
		{command: "old --set backup.claim=nas,s3.bucket=boards", want: isPlain},
		{command: "new --reset-then-reuse-values" + newImage, want: isPlain + ";claimName: nas;LIMPET_S3_BUCKET"},
		{command: "old --reset-then-reuse-values", want: isPlain},
		{command: "new --reuse-values" + newImage, want: isPlain + ";claimName: nas;LIMPET_S3_BUCKET"},
		{command: "new --reuse-values --set backup.claim=other", refusal: "the claim other would be unencrypted"},
		{command: "new --reuse-values --set s3.endpoint=other", refusal: "boards at other would be unencrypted"},
		{command: "new --reuse-values --set backup.claim=", refusal: "backup.claim=none"},
		{
			command: "new --reuse-values --set backup.claim=other,backup.publicKey=none",
			want:    "claimName: other;!PUBLIC_KEY",
		},
		{command: "new --reuse-values --set backup.publicKey=age1x", want: "age1x"},
		{command: "new --reuse-values --set backup.claim=nas,backup.publicKey=none", refusal: "without its key"},
	},
	"forgotten": {
		{command: "old" + everything, want: keepsEverything},
		{command: "new" + newImage, refusal: "replicas=5;backup.place=none;s3.bucket=none;--reset-then-reuse-values"},
		{command: "new --reset-then-reuse-values" + newImage, want: keepsEverything + ";limpet:next"},
		{command: "old --reset-then-reuse-values", want: keepsEverything},
		{command: "new --reuse-values", want: keepsEverything},
		{command: "new --reuse-values --set backup.publicKey=", refusal: "without its key;would be unencrypted"},
		{command: "new --reuse-values --set backup.publicKey=none", refusal: "without its key"},
		{command: "new --reuse-values --set backup.place=s3://b,backup.publicKey=none", want: "s3://b\n;!PUBLIC_KEY"},
		{
			command: "new --set replicas=3,backup.place=none,s3.bucket=none",
			want:    "replicas: 3;" + hasTLS + ";!LIMPET_BACKUP;!LIMPET_S3",
		},
	},
	"scaled": {
		{command: "old --set replicas=3"},
		{command: "kubectl scale statefulset/limpet --replicas=5"},
		{command: "new --reuse-values --server-side=false", refusal: "replicas=5"},
		{command: "new --reset-then-reuse-values --force-conflicts", refusal: "replicas=5"},
		{command: "new --reuse-values --force-conflicts --set replicas=5", want: "replicas: 5"},
		{command: "kubectl scale statefulset/limpet --replicas=3"},
		{command: "new --reuse-values --force-conflicts --set replicas=3", want: "replicas: 3"},
	},
	"witness": {
		{command: "old --set replicas=2,witness.enabled=true"},
		{command: "new --set replicas=2", refusal: "witness.enabled"},
		{command: "new --reset-then-reuse-values", want: "LIMPET_EXPECT_WITNESS"},
		{command: "new --set replicas=2,witness.enabled=false", want: "!LIMPET_EXPECT_WITNESS"},
	},
	"history": {
		{command: "old --set historyRetention=0"},
		{command: "new" + newImage, refusal: "historyRetention=0 again, or historyRetention=24h"},
		{command: "new --reset-then-reuse-values", want: `value: "0"`},
		{command: "new --set historyRetention=24h", want: "value: 24h"},
		{command: "new" + newImage, want: "value: 24h"},
	},
	"restoring": {
		{command: "old --set replicas=1,backup.claim=nas,backup.restoreIfEmpty=true"},
		{command: "new --set replicas=1,backup.claim=nas", refusal: "backup.restoreIfEmpty"},
		{command: "new --reset-then-reuse-values", want: "LIMPET_RESTORE_IF_EMPTY"},
		{command: "new --set replicas=1,backup.claim=nas,backup.restoreIfEmpty=false", want: "!RESTORE_IF_EMPTY"},
	},
	"orphans": {
		{command: "old --set replicas=4"},
		{command: "kubectl wait --for=create --timeout=5m pod/limpet-0 pod/limpet-1 pod/limpet-2 pod/limpet-3"},
		{command: "kubectl delete statefulset/limpet --cascade=orphan"},
		{command: "new" + newImage, refusal: "replicas=4"},
		{command: "new --reset-then-reuse-values --set storage.size=9Gi", want: "replicas: 4;" + isPlain},
	},
}

// TestUpgrades runs helm against a real API server, from this chart and from the last one without these checks.
func TestUpgrades(t *testing.T) {
	kubeconfig := startKubernetes(t)
	charts := map[string]string{"new": deploy + "/helm/limpet", "old": releasedChart(t, plainChartCommit)}

	for namespace, steps := range upgrades {
		t.Run(namespace, func(t *testing.T) {
			cluster := []string{"--kubeconfig=" + kubeconfig, "--namespace=" + namespace}
			run(t, "kubectl", append(cluster, "create", "namespace", namespace)...)
			installed := func() string {
				get := append(cluster, "get", "statefulset/limpet", "--ignore-not-found", "--output=yaml")
				return toYAML(t, objects(t, run(t, "kubectl", get...))["StatefulSet limpet"]["spec"])
			}

			before := installed()
			for _, s := range steps {
				words := strings.Fields(s.command)
				if chart := charts[words[0]]; chart != "" {
					words = append([]string{"helm", "upgrade", "--install", "store", chart}, words[1:]...)
				}
				out, err := command(t, words[0], append(words[1:], cluster...)...).CombinedOutput()
				after := installed()

				if (err != nil) != (s.refusal != "") || err != nil && after != before {
					t.Fatalf("%s: got %v, want the refusal %q:\n%s\n%s", s.command, err, s.refusal, out, after)
				}
				checkTexts(t, s.command, string(out)+after, s.refusal+s.want)
				before = after
			}
		})
	}
}

// checkTexts checks a text against a list such as step.want.
func checkTexts(t *testing.T, command, got, wants string) {
	t.Helper()
	for want := range strings.SplitSeq(wants, ";") {
		text, isUnwanted := strings.CutPrefix(want, "!")
		if strings.Contains(got, text) == isUnwanted {
			t.Errorf("%s: want %q, got\n%s", command, want, got)
		}
	}
}

// startKubernetes starts a control plane without nodes, and returns the path of a kubeconfig.
func startKubernetes(t *testing.T) string {
	t.Helper()
	binaries, err := kube.BuildBinaries(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	c, err := kube.StartCluster(t.Context(), binaries, dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})

	text := fmt.Sprintf(`
clusters: [{name: e2e, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {client-certificate: %q, client-key: %q}}]
contexts: [{name: e2e, context: {cluster: e2e, user: admin}}]
current-context: e2e
`, c.Config.Host, c.Config.CAFile, c.Config.CertFile, c.Config.KeyFile)
	path := filepath.Join(dir, "kubeconfig")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// releasedChart returns a directory with the chart of a commit.
func releasedChart(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	const script = `git -C ../../../.. archive "$1" deploy | tar -xC "$2"`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", commit, dir).CombinedOutput()
	if err != nil {
		t.Fatalf("extract the chart of %s, which needs the git history: %v\n%s", commit, err, out)
	}
	return dir + "/deploy/helm/limpet"
}
