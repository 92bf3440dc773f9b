//go:build linux

package launch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"limpet/e2e/hosts"
	"limpet/e2e/programs"
)

// renderChart returns the StatefulSet of limpet's Helm chart.
func renderChart(t *testing.T, namespace string) object {
	t.Helper()
	helm, err := programs.Path(t.Context(), "helm")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), helm, "template", "limpet", "../../../deploy/helm/limpet", "--namespace", namespace)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, t.Output()
	text, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	all := parseObjects(t, "the chart", string(text))
	i := slices.IndexFunc(all, func(o object) bool { return o.Kind == "StatefulSet" })
	if i < 0 {
		t.Fatalf("the chart has no StatefulSet:\n%s", text)
	}
	return all[i]
}

// TestHelmChart starts the pods of limpet's Helm chart. They find each other by the name of their Service.
func TestHelmChart(t *testing.T) {
	const namespace = "shop"
	set := renderChart(t, namespace)
	n := hosts.New(t, set.Spec.Replicas)
	pod := set.Spec.Template.Spec.Containers[0]
	for i, e := range pod.Env {
		if secret := e.ValueFrom.SecretKeyRef; secret.Name == "limpet-token" && secret.Key == "token" {
			pod.Env[i].Value = strings.Repeat("0123456789abcdef", 4)
		}
	}
	podName := func(i int) string { return fmt.Sprint(set.Metadata.Name, "-", i) }
	service := set.Spec.ServiceName + "." + namespace + ".svc"
	names := map[string]*hosts.Host{}
	for i, h := range n.Hosts() {
		names[podName(i)+"."+service+" "+service] = h // a headless Service has the addresses of all its pods
	}
	var members []*container
	for i, h := range n.Hosts() {
		argv, env := pod.commandLine(metadata{Name: podName(i), Namespace: namespace})
		m := newContainer(t, podName(i), h, env...)
		if err := os.Symlink("etcd", filepath.Join(m.root, "usr/local/bin/limpet")); err != nil {
			t.Fatal(err)
		}
		m.writeHosts(names)
		m.start(argv...)
		members = append(members, m)
	}
	checkMembers(t, members)
	for _, m := range members {
		m.checkIgnoredFlags()
		for _, url := range pod.probeURLs(m.host.IP().String()) {
			m.probe(url)
		}
	}
}
