//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	storeTimeout = 10 * time.Second
	// An API server renews its key below masterleases with these times.
	renewInterval = 10 * time.Second
	leaseSeconds  = 15
)

type server struct {
	settings
	store    store
	password string // of the token
	hasEtcd  bool
	fail     context.CancelCauseFunc // ends runServer
	stops    []func()                // one for each child process
}

func runServer(ctx context.Context, config settings) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &server{settings: config, fail: fail}
	defer s.stopChildren()
	check(os.MkdirAll(s.dataDir(), 0o755))
	check(os.MkdirAll(s.serverFile(""), 0o700))
	s.password = passwordOf(cmp.Or(s.token(), readText(s.serverFile("token"))))
	if err := s.openDatastore(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err := s.joinCluster(ctx); err != nil {
		return err
	}
	switch {
	case exists(s.serverFile(encryptionConfig)) && s.get("secrets-encryption") != "true":
		log.Print("the API server cannot decrypt the Secrets without --secrets-encryption, and never becomes ready")
	case exists(apiServerScript):
		s.startAPIServer(ctx)
	default:
		return s.imitateAPIServer(ctx)
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// joinCluster checks the token, and registers the Node.
func (s *server) joinCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := s.bootstrap(ctx); err != nil {
		return err
	}
	s.writeToken()
	writeFile(userKubeconfig, kubeconfig(s.serverFile("tls")+"/"))
	node := ownNode(s.settings)
	node.Labels["node-role.kubernetes.io/control-plane"] = "true"
	if s.hasEtcd {
		node.Labels["node-role.kubernetes.io/etcd"] = "true"
		node.Annotations["etcd.k3s.cattle.io/node-name"] = readText(s.serverFile("db/etcd/name"))
		node.Annotations["etcd.k3s.cattle.io/node-address"] = ownIP()
		node.Finalizers = []string{etcdFinalizer}
	} else if s.get("datastore-endpoint") != "" {
		if err := s.store.put(ctx, s.prefix()+"k3s", s.store.endpoint); err != nil {
			return err
		}
	}
	return s.register(ctx, node)
}

func (s *server) startAPIServer(ctx context.Context) {
	s.startChild(syscall.SIGKILL, "/usr/bin/env", "endpoint="+s.store.endpoint, "ca="+s.store.ca, "cert="+s.store.cert,
		"key="+s.store.key, "/bin/sh", apiServerScript)
	keys := s.serverFile("tls") + "/"
	err := retry(ctx, func(ctx context.Context) error {
		return exec.CommandContext(ctx, "/usr/bin/curl", "--fail", "--cacert", keys+"server-ca.crt",
			"--cert", keys+"client-admin.crt", "--key", keys+"client-admin.key", localServer+"/readyz").Run()
	})
	if err == nil {
		notifyReady()
	}
}

// imitateAPIServer keeps a key below masterleases until ctx ends. It returns an error when the embedded etcd has lost
// its quorum, because k3s exits when it loses a leader election.
func (s *server) imitateAPIServer(ctx context.Context) error {
	if err := retry(ctx, s.createNamespace); err != nil {
		return err
	}
	if err := retry(ctx, s.renewLease); err != nil {
		return err
	}
	s.listen()
	notifyReady()
	for {
		select {
		case <-time.After(renewInterval):
			if err := s.renewLease(ctx); err != nil && s.hasEtcd {
				return fmt.Errorf("leaderelection lost: %w", err)
			}
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.Background(), time.Second)
			_ = s.store.delete(last, s.leaseKey()) // else the key expires
			cancel()
			return context.Cause(ctx)
		}
	}
}

func (s *server) createNamespace(ctx context.Context) error {
	key := s.prefix() + "namespaces/kube-system"
	if _, revision, err := s.store.get(ctx, key); err != nil || revision > 0 {
		return err
	}
	return s.store.put(ctx, key, Object{Name: "kube-system", UID: rand.Text()}.encode("Namespace"))
}

func (s *server) leaseKey() string { return s.prefix() + "masterleases/" + ownIP() }

func (s *server) renewLease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	lease, err := s.store.client.Grant(ctx, leaseSeconds)
	if err != nil {
		return err
	}
	endpoints := Object{Body: field(2, field(1, field(1, ownIP())))} // subsets.addresses.ip
	return s.store.put(ctx, s.leaseKey(), endpoints.encode("Endpoints"), clientv3.WithLease(lease.ID))
}

// startChild starts a program that is part of the process in the real k3s. If either process ends, so does the other.
func (s *server) startChild(stop syscall.Signal, program string, args ...string) {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stderr = []string{"PATH=/usr/bin"}, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(cmd.Start())
	ended := make(chan struct{})
	go func() { // ends with the child
		s.fail(fmt.Errorf("%s has ended: %v", program, cmd.Wait()))
		close(ended)
	}()
	s.stops = append(s.stops, func() {
		_ = cmd.Process.Signal(stop) // fails if the child has ended
		<-ended
	})
}

func (s *server) stopChildren() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}
