//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"syscall"
)

// testAddress is where the tests reach kine and the embedded etcd.
const testAddress = "127.0.0.1:2399"

// openDatastore chooses as assignManagedDriver of k3s does: the embedded etcd if it has data; the configured endpoint;
// a new embedded etcd; or kine. For the embedded etcd, it waits until that has a quorum.
func (s *server) openDatastore(ctx context.Context) error {
	if file := s.serverFile("db/etcd/name"); !exists(file) { // k3s writes it with every datastore
		writeFile(file, fmt.Appendf(nil, "%s-%.4x", nodeName(s.settings), rand.Text()))
	}
	endpoint := s.get("datastore-endpoint")
	switch {
	case exists(s.serverFile("db/etcd/member/wal")):
		s.startEtcd()
	case endpoint != "" && exists("/run/refuse-limpet"):
		return errors.New("the test refuses this datastore")
	case endpoint != "":
		s.store = connect(endpoint, s.get("datastore-cafile"), s.get("datastore-certfile"), s.get("datastore-keyfile"))
		return nil
	case s.get("server") != "" && s.token() != "":
		if err := s.joinEtcd(); err != nil {
			return err
		}
	case s.get("cluster-init") == "true":
		s.startEtcd()
	default:
		const options = "?_journal=WAL&cache=shared&_busy_timeout=30000&_txlock=immediate"
		s.startChild(syscall.SIGTERM, "/opt/k3s/kine", "--endpoint=sqlite://"+s.serverFile("db/state.db")+options,
			"--listen-address=tcp://"+testAddress, "--metrics-bind-address=0")
		s.store = connect("http://"+testAddress, "", "", "")
	}
	return retry(ctx, s.store.checkQuorum)
}

func peerURL() string { return "http://" + ownIP() + ":2380" }

func (s *server) joinEtcd() error {
	request := JoinRequest{Password: s.password, Name: readText(s.serverFile("db/etcd/name")), PeerURL: peerURL()}
	var answer JoinAnswer
	if err := call(s.get("server"), "Join", request, &answer); err != nil {
		return err
	}
	if err := s.reconcile(answer.Files); err != nil {
		return err
	}
	s.startEtcd("--initial-cluster-state=existing", "--initial-cluster="+strings.Join(answer.Members, ","))
	return nil
}

// startEtcd starts etcd on the ports that it has in k3s.
func (s *server) startEtcd(flags ...string) {
	s.hasEtcd = true
	s.generateFiles()
	const local = "https://127.0.0.1:2379"
	keys, public := s.serverFile("tls/etcd")+"/", "https://"+ownIP()+":2379"
	s.startChild(syscall.SIGTERM, "/opt/k3s/etcd", append(flags,
		"--name="+readText(s.serverFile("db/etcd/name")), "--data-dir="+s.serverFile("db/etcd"), "--log-level=error",
		"--listen-client-urls="+local+","+public+",http://"+testAddress, "--advertise-client-urls="+public,
		"--listen-client-http-urls=https://127.0.0.1:2382",
		"--listen-peer-urls=http://127.0.0.1:2380,"+peerURL(), "--initial-advertise-peer-urls="+peerURL(),
		"--client-cert-auth", "--trusted-ca-file="+keys+"server-ca.crt",
		"--cert-file="+keys+"server-client.crt", "--key-file="+keys+"server-client.key",
		"--strict-reconfig-check=false", // else the third member must wait 5 s
	)...)
	s.store = connect(local, keys+"server-ca.crt", keys+"client.crt", keys+"client.key")
}
