//go:build linux

// Command k3s stands in for k3s on the machines of package install; testdata/k3s has its installer.
//
// It follows the source of k3s 1.35 in its settings, its choice of a datastore, its token check and its Node. It shares
// no code with limpet. It runs the real kine or etcd. If /opt/k3s/apiserver exists, it also runs that script, which
// starts the real API server. Otherwise it writes the few keys of an API server that limpet reads.
//
// Three things exist only for the tests:
//
//   - kine and the embedded etcd also listen at http://127.0.0.1:2399.
//   - With an external datastore, each start writes the endpoint into the key /registry/k3s.
//   - That start fails while the file /run/refuse-limpet exists.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	apiServerScript = "/opt/k3s/apiserver"
	userKubeconfig  = "/etc/rancher/k3s/k3s.yaml"
)

var version = os.Getenv("STAND_IN_VERSION")

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 {
		log.Fatal("usage: k3s server|agent|kubectl|--version")
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var err error
	switch os.Args[1] {
	case "--version", "-v":
		fmt.Printf("k3s version %s (148243c4)\ngo version go1.25.6\n", version)
	case "kubectl":
		err = runKubectl(os.Args[2:])
	case "server":
		err = runServer(ctx, readSettings(os.Args[1:]))
	case "agent":
		err = runAgent(ctx, readSettings(os.Args[1:]))
	default:
		err = fmt.Errorf("the stand-in has no command %s", os.Args[1])
	}
	if ctx.Err() == nil {
		check(err)
	}
}

func runAgent(ctx context.Context, s settings) error {
	request := Registration{Password: passwordOf(s.token()), Node: ownNode(s)}
	if err := call(s.get("server"), "Register", request, nil); err != nil {
		return err
	}
	writeFile(s.dataDir()+"/agent/kubelet.kubeconfig", nil)
	notifyReady()
	<-ctx.Done()
	return nil
}

func notifyReady() {
	if socket := os.Getenv("NOTIFY_SOCKET"); socket != "" {
		conn := must(net.Dial("unixgram", socket))
		must(conn.Write([]byte("READY=1")))
		check(conn.Close())
	}
}

// retry calls try, with a timeout for each call, until it succeeds or ctx ends.
func retry(ctx context.Context, try func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := try(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func ownIP() string {
	addresses := must(must(net.InterfaceByName("eth0")).Addrs())
	ip, _, _ := strings.Cut(addresses[0].String(), "/")
	return ip
}

// check ends the program if err is not nil. The kernel then kills the child processes.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readText returns "" if the file cannot be read.
func readText(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}

func writeFile(path string, content []byte) {
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	check(os.WriteFile(path, content, 0o600))
}
