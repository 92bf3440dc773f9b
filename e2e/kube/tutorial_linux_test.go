package kube

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"regexp"
)

// followTutorial follows a tutorial for etcd's v2 API on three Pods, which must have ETCDCTL_API=2.
func (s *limpetPods) followTutorial() {
	s.putV2("limpet-0", "message", "Hello")
	s.waitEtcdctl("limpet-0", "--version", 0, `etcdctl version: 3\..*\nAPI version: 2`)
	s.waitEtcdctl("limpet-0", "cluster-health", 0, `(member \w+ is healthy: .*\n){3}cluster is healthy`)
	s.waitEtcdctl("limpet-1", "get message", 0, "Hello")
	leader := s.waitEtcdctl("limpet-0", "member list", 0, `(?s:.*) name=(\S+) .* isLeader=true(?s:.*)`)[1]
	other := "limpet-0"
	if leader == other {
		other = "limpet-1"
	}

	before := s.mustPods()
	s.node.isCordoned.Store(true) // or the Pod could be back before etcdctl runs
	s.run(s.ctx, "kubectl delete pod "+leader)
	s.waitEtcdctl(other, "cluster-health", 5, `(?s).* is unreachable: \[http://`+leader+`.*cluster is degraded`)
	s.waitEtcdctl(other, "set message World", 0, "World")

	s.node.isCordoned.Store(false)
	s.waitReplaced(before, leader)
	s.waitEtcdctl(leader, "cluster-health", 0, `(?s).*cluster is healthy`)
	s.waitEtcdctl(leader, "get message", 0, "World")
}

// putV2 writes a key from outside the Pods, as the tutorial does with curl.
func (s *limpetPods) putV2(pod, key, value string) {
	s.t.Helper()
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return s.node.dialer()(ctx, address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	url := "http://" + s.mustPods()[pod].Status.PodIP + ":2379/v2/keys/" + key + "?value=" + value
	until(s.t, s.ctx, settleTimeout, "PUT "+url, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("got %s", resp.Status)
		}
		return nil
	})
}

// waitEtcdctl runs etcdctl in a Pod until it exits with code, and its whole output matches pattern. It returns the
// submatches.
func (s *limpetPods) waitEtcdctl(pod, args string, code int, pattern string) (found []string) {
	s.t.Helper()
	want := regexp.MustCompile(fmt.Sprintf(`^%s\nexit %d\n$`, pattern, code))
	line := "kubectl exec " + pod + " -- etcdctl " + args
	until(s.t, s.ctx, settleTimeout, line, func(ctx context.Context) error {
		out, err := s.try(ctx, "set +e; "+line+"; echo exit $?")
		if found = want.FindStringSubmatch(out); err == nil && found == nil {
			return fmt.Errorf("got %q, want %s", out, want)
		}
		return err
	})
	return found
}
