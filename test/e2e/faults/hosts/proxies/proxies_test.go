//go:build linux

// Package proxies runs etcdctl and curl through real proxies, with the settings that docs/security.md shows.
package proxies

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
	"limpet/test/testbed/certtest"
)

// waitTimeout limits each wait.
const waitTimeout = time.Minute

// proxies has the programs. Their settings follow the title in the guide, and FILE stands for these.
var proxies = []struct{ name, title, args string }{
	{"caddy", "Caddy", "run --adapter caddyfile --config FILE"},
	{"haproxy", "HAProxy", "-db -f FILE"},
	{"traefik", "Traefik", "--providers.file.filename=FILE --global.checkNewVersion=false " +
		"--entrypoints.websecure.address=:443 --entrypoints.websecure.transport.respondingTimeouts.readTimeout=0"},
}

// site is a host with a member, and one with a proxy and the clients.
type site struct {
	t            *testing.T
	board, front *hosts.Host
	limpet       string // path of the program
	folder       string // has the files that the guide names
}

func TestProxies(t *testing.T) {
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			path, err := exec.LookPath(p.name)
			if err != nil {
				t.Skipf("%s is not installed", p.name)
			}
			s := newSite(t)
			s.startMember()
			proxy := s.front.NewProcess(p.name, path)
			proxy.Env = []string{"HOME=" + s.folder, "XDG_CONFIG_HOME=" + s.folder, "XDG_DATA_HOME=" + s.folder}
			proxy.Launch(strings.Fields(strings.ReplaceAll(p.args, "FILE", s.writeSettings(p.title)))...)
			s.wantHealthy("https://" + s.front.Addr(443))
			s.wantWatched("https://" + s.front.Addr(443))
		})
	}
}

// TestEarlyAnswer checks that curl shows an answer that comes while it still sends a large body.
func TestEarlyAnswer(t *testing.T) {
	s := newSite(t)
	s.startMember()
	s.must(os.WriteFile(s.file("body"), make([]byte, 4<<20), 0o600))
	url := "https://" + s.board.Addr(2379) + "/nothing"
	flags := s.curlFlags("--http2", "--cert", s.file("client.pem"), "--data-binary", "@"+s.file("body"), url)
	if r := s.front.Exec("curl", flags...); r.Code != 0 || r.Stdout != "404 page not found\n" {
		t.Errorf("got %+v, want the text of status 404", r)
	}
}

func newSite(t *testing.T) *site {
	network := hosts.New(t, 2)
	s := &site{t, network.Host(1), network.Host(2), proc.Binary(t, proc.Limpet), t.TempDir()}
	ca := certtest.NewCA(t, "ours")
	s.join("ca.crt", ca.File)
	for name, host := range map[string]*hosts.Host{"board": s.board, "server": s.front, "client": s.front} {
		pair := ca.Issue(certtest.Leaf{CN: name, Names: []string{host.IP().String()}})
		s.join(name+".pem", pair.CertFile, pair.KeyFile)
	}
	return s
}

func (s *site) file(name string) string { return filepath.Join(s.folder, name) }

// join writes a file with the contents of others.
func (s *site) join(name string, paths ...string) {
	var all []byte
	for _, path := range paths {
		content, err := os.ReadFile(path)
		s.must(err)
		all = append(all, content...)
	}
	s.must(os.WriteFile(s.file(name), all, 0o600))
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// writeSettings copies the first block after a title of the guide into a file, and returns its path.
func (s *site) writeSettings(title string) string {
	guide, err := os.ReadFile("../../../../../docs/security.md")
	s.must(err)
	_, rest, _ := strings.Cut(string(guide), "\n"+title+" ")
	language, block, _ := strings.Cut(strings.Split(rest, "```")[1], "\n")
	names := strings.NewReplacer(
		"/etc/proxy", s.folder, "board1", s.board.IP().String(), "etcd.example", s.front.IP().String())
	s.must(os.WriteFile(s.file("settings."+language), []byte(names.Replace(block)), 0o600))
	return s.file("settings." + language)
}

func (s *site) startMember() {
	url := "https://" + s.board.Addr(2379)
	s.board.Start("limpet", s.limpet, "server", "--data-dir", s.file("data"),
		"--listen-client-urls", url, "--advertise-client-urls", url, "--client-cert-auth",
		"--cert-file", s.file("board.pem"), "--key-file", s.file("board.pem"), "--trusted-ca-file", s.file("ca.crt"))
	s.wantHealthy(url, "--cert", s.file("client.pem"))
}

// wantHealthy waits until curl gets a good answer from /health, over each protocol.
func (s *site) wantHealthy(url string, flags ...string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	for _, version := range []string{"2", "1.1"} {
		s.must(proc.Eventually(ctx, 50*time.Millisecond, func() error {
			args := append(s.curlFlags("--http"+version, "-w", " HTTP/%{http_version}", url+"/health"), flags...)
			r := s.front.Exec("curl", args...)
			if !strings.HasPrefix(r.Stdout, `{"health":"true"`) || !strings.HasSuffix(r.Stdout, " HTTP/"+version) {
				return fmt.Errorf("%s/health over HTTP/%s: %+v", url, version, r)
			}
			return nil
		}))
	}
}

func (s *site) curlFlags(more ...string) []string {
	return append([]string{"-sSN", "--noproxy", "*", "--cacert", s.file("ca.crt")}, more...)
}

// wantWatched checks that etcdctl can put and get, and that it and curl get events while their watches are open.
func (s *site) wantWatched(url string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	etcdctl := func(args ...string) []string {
		return append([]string{"etcdctl", "--endpoints", url, "--cacert", s.file("ca.crt")}, args...)
	}
	const create = `{"create_request":{"key":"aw==","start_revision":1}}`
	grpcWatch := s.front.Start("etcdctl", s.limpet, etcdctl("watch", "--rev=1", "k")...)
	jsonWatch := s.front.Start("curl", "curl", s.curlFlags("-d", create, url+"/v3/watch")...)
	for value, encoded := range map[string]string{"one": "b25l", "two": "dHdv"} {
		if r := s.front.Exec(s.limpet, etcdctl("put", "k", value)...); r.Stdout != "OK\n" {
			s.t.Fatalf("put: got %+v, want OK", r)
		}
		if r := s.front.Exec(s.limpet, etcdctl("get", "k")...); r.Stdout != "k\n"+value+"\n" {
			s.t.Fatalf("get: got %+v, want %s", r, value)
		}
		s.must(grpcWatch.Log.Wait(ctx, "PUT\nk\n"+value))
		s.must(jsonWatch.Log.Wait(ctx, `"value":"`+encoded))
		s.wantHealthy(url)
	}
}
