//go:build linux

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"limpet/e2e/hosts"
	"limpet/e2e/hosts/scenario"
	"limpet/e2e/proc"
)

// memberFlags returns the flags that every member needs. The test's clients reach it over the network.
func memberFlags(m *scenario.Member) []string {
	return []string{
		"server", "--name=" + m.Name, "--data-dir=" + m.DataDir,
		"--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=" + m.ClientURL(),
	}
}

var soleMember = scenario.Program{
	Kind:  proc.Limpet,
	Flags: func(m *scenario.Member, _ []*scenario.Member, _ bool) []string { return memberFlags(m) },
}

// TestExternalEtcd runs Kubernetes on one member. The member is killed, and later restored from a snapshot as in
// docs/kubeadm.md. Kubernetes runs on, and must bring its containers to the restored state.
func TestExternalEtcd(t *testing.T) {
	tools := toolsFolder(t)
	member := scenario.StartCluster(t, soleMember, scenario.Layout{Founders: 1}).Members()[0]
	b := startBoard(t, tools, member.Host)
	b.initKubernetes(externalEtcd)
	b.deploy("web", "one")

	member.Process.Kill()
	member.Start()
	member.WaitReady()
	b.eventually("the pods still answer", func() error { return b.checkPods("web", "one") })
	b.deploy("web", "two")
	b.waitForServers(replicas)

	limpet := proc.Binary(t, proc.Limpet)
	snapshot := filepath.Join(t.TempDir(), "snapshot.db")
	b.eventually("the old pods are deleted", func() error { return b.expectNone("pods", "--selector", "word=one") })
	b.run(limpet, "snapshot", "save", snapshot)
	b.run("kubectl", "delete", "deployment", "web")
	b.waitForServers(0)
	b.deploy("late", "three")

	member.Stop()
	must(t, os.Rename(member.DataDir, member.DataDir+".before"))
	b.run(limpet, "snapshot", "restore", "--data-dir", member.DataDir, "--name", member.Name, snapshot)
	member.Start()
	member.WaitReady()
	b.eventually("the later Deployment is gone", func() error { return b.expectNone("deployment", "late") })
	b.eventually("its pods are gone", func() error { return b.expectNone("pods", "--selector", "app=late") })
	b.eventually("the deleted pods run again", func() error { return b.checkPods("web", "two") })
	b.waitForServers(replicas)
	b.deploy("web", "four")
}

// TestEtcdPod gives kubeadm limpet as the image of its own etcd pod, with its flags, certificates and probes. limpet
// is killed, and the kubelet must start it again.
func TestEtcdPod(t *testing.T) {
	tools := toolsFolder(t)
	b := startBoard(t, tools, hosts.New(t, 1).Host(1))
	b.initKubernetes(etcdPod)
	b.deploy("web", "one")

	killed := b.processes("etcd")
	if len(killed) != 1 {
		t.Fatalf("the processes named etcd are %v, want one", killed)
	}
	b.run("busybox", "kill", "-KILL", killed[0])
	b.eventually("limpet runs again", func() error {
		if now := b.processes("etcd"); len(now) != 1 || slices.Equal(now, killed) {
			return fmt.Errorf("the processes named etcd are %v; %v was killed", now, killed)
		}
		return nil
	})
	b.eventually("the pods still answer", func() error { return b.checkPods("web", "one") })
	b.deploy("web", "two")
	for _, line := range b.searchLogs("pods/kube-system_etcd-*/*/*.log", "panic") {
		t.Errorf("limpet has crashed: %s", line)
	}
}

// expectNone returns an error if kubectl get finds an object.
func (b *board) expectNone(args ...string) error {
	return b.expect("", append([]string{"kubectl", "get", "--ignore-not-found", "--output", "name"}, args...)...)
}
