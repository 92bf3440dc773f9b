//go:build linux

package launch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"limpet/e2e/hosts"
	"limpet/e2e/proc"
	"limpet/e2e/programs"
)

const chartNamespace = "shop"

// renderChart returns the StatefulSets of limpet's Helm chart by name. The flags are for helm.
func renderChart(t *testing.T, flags ...string) map[string]object {
	t.Helper()
	helm, err := programs.Path(t.Context(), "helm")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), helm, "template", "limpet", "../../../deploy/helm/limpet", "--namespace", chartNamespace)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, t.Output()
	text, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	sets := map[string]object{}
	for _, o := range parseObjects(t, "the chart", string(text)) {
		if o.Kind == "StatefulSet" {
			sets[o.Metadata.Name] = o
		}
	}
	return sets
}

// memberNames returns the DNS names of the pods of a StatefulSet, which run on the first hosts of n.
func memberNames(set object, n *hosts.Net) map[string]*hosts.Host {
	service := set.Spec.ServiceName + "." + chartNamespace + ".svc"
	names := map[string]*hosts.Host{}
	for i, h := range n.Hosts()[:set.Spec.Replicas] {
		names[fmt.Sprintf("%s-%d.%s %s", set.Metadata.Name, i, service, service)] = h // a headless Service has the addresses of all its pods
	}
	return names
}

// newChartPod prepares pod i of a StatefulSet, and returns it with its command line.
func newChartPod(t *testing.T, set object, i int, h *hosts.Host, names map[string]*hosts.Host) (*container, []string) {
	t.Helper()
	pod := set.Spec.Template.Spec.Containers[0]
	for i, e := range pod.Env {
		if secret := e.ValueFrom.SecretKeyRef; secret.Name == "limpet-token" && secret.Key == "token" {
			pod.Env[i].Value = strings.Repeat("0123456789abcdef", 4)
		}
	}
	name := fmt.Sprint(set.Metadata.Name, "-", i)
	argv, env := pod.commandLine(metadata{Name: name, Namespace: chartNamespace})
	c := newContainer(t, name, h, env...)
	if err := os.Symlink("etcd", filepath.Join(c.root, "usr/local/bin/limpet")); err != nil {
		t.Fatal(err)
	}
	c.writeHosts(names)
	return c, argv
}

// startChartMembers starts the members on the first hosts of n, and checks that they serve.
func startChartMembers(t *testing.T, set object, n *hosts.Net) (members []*container) {
	t.Helper()
	for i, h := range n.Hosts()[:set.Spec.Replicas] {
		m, argv := newChartPod(t, set, i, h, memberNames(set, n))
		m.start(argv...)
		members = append(members, m)
	}
	checkMembers(t, members)
	for _, m := range members {
		m.checkIgnoredFlags()
		for _, url := range set.Spec.Template.Spec.Containers[0].probeURLs(m.host.IP().String()) {
			m.probe(url)
		}
	}
	return members
}

// TestHelmChart starts the pods of limpet's Helm chart. They find each other by the name of their Service.
func TestHelmChart(t *testing.T) {
	set := renderChart(t)["limpet"]
	startChartMembers(t, set, hosts.New(t, set.Spec.Replicas))
}

// TestHelmChartWithWitness starts two members, and a witness with the invite from a member's pod. Once the
// witness has its vote, the cluster must survive the loss of that member.
func TestHelmChartWithWitness(t *testing.T) {
	sets := renderChart(t, "--set=replicas=2,witness.enabled=true")
	n := hosts.New(t, 3)
	members := startChartMembers(t, sets["limpet"], n)
	w, argv := newChartPod(t, sets["limpet-witness"], 0, n.Hosts()[2], memberNames(sets["limpet"], n))
	w.write("etc/limpet/invite", members[0].waitExec("limpet witness invite", ""), 0o644)
	w.start(argv...)
	w.waitExec("limpet witness status -o json", `"voter": *true`)
	for _, url := range sets["limpet-witness"].Spec.Template.Spec.Containers[0].probeURLs(w.host.IP().String()) {
		w.probe(url)
	}
	members[0].Kill()
	members[1].waitExec("limpet etcdctl put after loss", "OK")
}

// waitExec repeats a command in the container, as kubectl exec would run it, until it succeeds and its output
// matches the pattern. It returns the output.
func (c *container) waitExec(command, pattern string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	var got proc.Result
	err := proc.Eventually(ctx, 200*time.Millisecond, func() error {
		got = c.host.Exec("env", slices.Concat(c.Env, []string{c.chroot, c.root}, strings.Fields(command))...)
		if got.Code != 0 || !regexp.MustCompile(pattern).MatchString(got.Stdout) {
			return fmt.Errorf("got %+v, want %q", got, pattern)
		}
		return nil
	})
	if err != nil {
		c.t.Fatalf("%s in %s: %v", command, c.Name, err)
	}
	return got.Stdout
}
