//go:build linux

package install

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
)

const (
	nodeTests  = repository + "/test/e2e/kubernetes/node"
	kubeadmPKI = "/etc/kubernetes/pki/"
)

const kubeletUnit = `[Service]
ExecStart=unshare --mount --cgroup bash /opt/kubelet.sh
Restart=always
RestartSec=1s
Delegate=yes
TimeoutStopSec=15s
[Install]
WantedBy=multi-user.target
`

// kubeadmEtcdConfig has the settings of kubeadm's guide "Set up a High Availability etcd Cluster with kubeadm". The
// arguments are the member's name and address.
const kubeadmEtcdConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {name: %[1]s, criSocket: "unix:///run/containerd/containerd.sock"}
localAPIEndpoint: {advertiseAddress: %[2]s}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.0
etcd:
  local:
    imageRepository: localhost
    imageTag: 3.7.3-0
    serverCertSANs: [%[2]s]
    peerCertSANs: [%[2]s]
    extraArgs:
    - name: initial-cluster
      value: board1=https://192.168.1.11:2380,board2=https://192.168.1.12:2380,board3=https://192.168.1.13:2380
    - {name: initial-cluster-state, value: new}
    - {name: name, value: %[1]s}
    - {name: listen-peer-urls, value: "https://%[2]s:2380"}
    - {name: listen-client-urls, value: "https://%[2]s:2379"}
    - {name: advertise-client-urls, value: "https://%[2]s:2379"}
    - {name: initial-advertise-peer-urls, value: "https://%[2]s:2380"}
`

// newKubeadmSite returns a site whose etcd runs in static pods of real kubelets. kubeadm has made its certificates and
// manifests. The client is an API server on a fourth machine.
func newKubeadmSite(t *testing.T) *etcdSite {
	t.Helper()
	tools := fetchNodeTools(t)
	s, fourth := newEtcdSite(t, "--bind-ro="+tools+":/opt/node", "--bind-ro="+proc.Binary(t, proc.Etcd)+":/opt/etcd",
		"--bind-ro="+proc.Binary(t, proc.Etcdutl)+":/usr/bin/etcdutl",
		"--bind="+t.TempDir()+":/opt/disk",
		"--system-call-filter=bpf", // runc limits the devices of a pod with it
		"--bind-ro="+absolutePath(t, nodeTests+"/runtime.sh")+":/opt/runtime.sh",
		"--bind-ro="+absolutePath(t, "testdata/etcdmove/kubelet.sh")+":/opt/kubelet.sh")
	s.skipped = serviceBlock

	for i, m := range s.nodes {
		m.Write("/root/kubeadm.yaml", fmt.Sprintf(kubeadmEtcdConfig, fmt.Sprint("board", i+1), m.IP()), 0o644)
		m.Write("/etc/systemd/system/kubelet.service", kubeletUnit, 0o644)
	}
	s.nodes[0].Must(kubeadmPhase("certs etcd-ca") + " && " + kubeadmPhase("certs apiserver-etcd-client"))
	s.copyToOthers(kubeadmPKI + "etcd/ca.crt")
	s.copyToOthers(kubeadmPKI + "etcd/ca.key")
	for _, m := range s.nodes {
		for _, phase := range []string{"certs etcd-server", "certs etcd-peer", "certs etcd-healthcheck-client"} {
			m.Must(kubeadmPhase(phase))
		}
		m.Must(kubeadmPhase("etcd local") + " && systemctl daemon-reload && systemctl enable --now kubelet")
	}
	for _, m := range s.nodes {
		m.waitOutput("curl -s http://127.0.0.1:2381/readyz", "^ok")
	}

	s.clients = []*ledger{startLedger(t, "kubernetes", s.startAPIServer(fourth, tools))}
	return s
}

func kubeadmPhase(phase string) string {
	return "/opt/node/bin/kubeadm init phase " + phase + " --config /root/kubeadm.yaml"
}

// fetchNodeTools returns the folder with the programs that make e2e-node uses.
func fetchNodeTools(t *testing.T) string {
	t.Helper()
	folder := absolutePath(t, cmp.Or(os.Getenv("E2E_NODE_TOOLS"), repository+"/.cache/node"))
	requirePrograms(t, "micromamba")
	if out, err := exec.Command(nodeTests+"/fetch.sh", folder).CombinedOutput(); err != nil {
		t.Fatalf("fetch.sh: %v\n%s", err, out)
	}
	return folder
}

func absolutePath(t *testing.T, path string) string {
	t.Helper()
	absolute, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return absolute
}

// startAPIServer boots the host, and starts an API server with kubeadm's client certificate. Nothing restarts it.
func (s *etcdSite) startAPIServer(host *hosts.Host, tools string) *configMaps {
	s.t.Helper()
	m := bootMachines(s.t, withSystemd, []*hosts.Host{host},
		"--bind-ro="+tools+"/bin/kube-apiserver:"+kubernetes+"/kube-apiserver")[0]
	m.writeKubernetesKeys(s.t)
	datastore := map[string]string{
		"datastore-cafile":   kubeadmPKI + "etcd/ca.crt",
		"datastore-certfile": kubeadmPKI + "apiserver-etcd-client.crt",
		"datastore-keyfile":  kubeadmPKI + "apiserver-etcd-client.key",
	}
	for _, file := range datastore {
		m.Write(file, s.nodes[0].Read(file), 0o600)
	}
	datastore["datastore-endpoint"] = strings.Join(s.endpoints(), ",")
	m.Must("systemd-run --unit apiserver " + m.apiServerCommand(datastore))
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("the journal of the API server:\n%s", lastLines(m.Journal("apiserver"), 40))
		}
	})

	admin, err := tls.LoadX509KeyPair(m.Path(k3sTLSFolder+"client-admin.crt"), m.Path(k3sTLSFolder+"client-admin.key"))
	if err != nil {
		s.t.Fatal(err)
	}
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{admin}}
	cfg.RootCAs.AppendCertsFromPEM([]byte(m.Read(k3sTLSFolder + "server-ca.crt")))
	c := &configMaps{client: &http.Client{Transport: &http.Transport{
		DialContext: host.DialContext, TLSClientConfig: cfg, ForceAttemptHTTP2: true,
	}}}
	s.t.Cleanup(c.client.CloseIdleConnections)

	m.Eventually("the API server answers", func() error {
		var list kubeObject
		err := c.call(s.t.Context(), http.MethodGet, "", &list)
		c.firstRev = list.Metadata.ResourceVersion
		return err
	})
	return c
}

const configMapsURL = "https://127.0.0.1:6443/api/v1/namespaces/default/configmaps"

// configMaps is a client of Kubernetes.
type configMaps struct {
	client   *http.Client
	firstRev int64 // the watch begins after it
}

// kubeObject has the fields of an object, a list or a failure that configMaps reads.
type kubeObject struct {
	Metadata struct {
		Name            string
		ResourceVersion int64 `json:",string"`
	}
	Items   []kubeObject
	Message string
}

// request returns the body of a successful answer.
func (c *configMaps) request(ctx context.Context, method, query, body string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, configMapsURL+query, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil, errors.Join(errors.New(resp.Status), resp.Body.Close())
	}
	return resp.Body, nil
}

func (c *configMaps) call(ctx context.Context, method, body string, result *kubeObject) error {
	answer, err := c.request(ctx, method, "", body)
	if err != nil {
		return err
	}
	defer answer.Close()
	return json.NewDecoder(answer).Decode(result)
}

func (c *configMaps) create(ctx context.Context, name string) (int64, error) {
	var made kubeObject
	err := c.call(ctx, http.MethodPost, fmt.Sprintf(`{"metadata": {"name": %q}}`, name), &made)
	return made.Metadata.ResourceVersion, err
}

func (c *configMaps) list(ctx context.Context) (map[string]int64, error) {
	var list kubeObject
	if err := c.call(ctx, http.MethodGet, "", &list); err != nil {
		return nil, err
	}
	revisions := map[string]int64{}
	for _, item := range list.Items {
		revisions[item.Metadata.Name] = item.Metadata.ResourceVersion
	}
	return revisions, nil
}

// watch fails where a controller would list again, as after "too old resource version".
func (c *configMaps) watch(ctx context.Context, seen func(string, int64)) error {
	for rev := c.firstRev; ctx.Err() == nil; time.Sleep(pollInterval) {
		stream, err := c.request(ctx, http.MethodGet, fmt.Sprint("?watch=true&resourceVersion=", rev), "")
		if err != nil {
			continue
		}
		for events := json.NewDecoder(stream); ; {
			var event struct {
				Type   string
				Object kubeObject
			}
			if events.Decode(&event) != nil {
				break
			}
			if event.Type != "ADDED" {
				return errors.Join(fmt.Errorf("got the event %s: %s", event.Type, event.Object.Message), stream.Close())
			}
			rev = event.Object.Metadata.ResourceVersion
			seen(event.Object.Metadata.Name, rev)
		}
		stream.Close()
	}
	return ctx.Err()
}
