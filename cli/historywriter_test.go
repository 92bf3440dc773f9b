package cli

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"limpet/test/testbed/sim"
)

// consolePage returns the HTML of a page of the console.
func consolePage(t *testing.T, at, page string) string {
	t.Helper()
	resp, err := http.Get("http://" + strings.TrimPrefix(at, "http://") + "/ui/" + page)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v", page, resp.Status, err)
	}
	return string(body)
}

// TestCommandsAndConsoleNameTheSameWriter uses entries as kube-apiserver 1.34 writes them.
func TestCommandsAndConsoleNameTheSameWriter(t *testing.T) {
	cleanEnv(t)
	m := startPastMember(t, sim.TempDir(t), "", "")
	defer m.stop()
	entry := func(manager, operation string, age time.Duration) string {
		at := time.Now().Add(-age).UTC().Format(time.RFC3339)
		return fmt.Sprintf(`{"manager":%q,"operation":%q,"time":%q}`, manager, operation, at)
	}
	deployment := func(metadata, entries, spec string) string {
		const format = `{"apiVersion":"apps/v1","kind":"Deployment","metadata":{%s"managedFields":[%s]},"spec":{%s}}`
		return fmt.Sprintf(format, metadata, entries, spec)
	}
	helm := entry("helm", "Apply", 5*time.Second)
	const scale = `,{"manager":"kubectl","operation":"Update","subresource":"scale"}`
	const deleted = `"deletionTimestamp":"2026-02-01T00:00:00Z",`

	for name, c := range map[string]struct{ value, history, console, revert string }{
		"scaled": {
			deployment("", helm+scale, `"replicas":0,"paused":true`),
			"kubectl Update scale", "kubectl (scale)", "kubectl wrote",
		},
		"edited": {
			deployment("", helm+","+entry("kubectl-edit", "Update", 0), `"replicas":3,"paused":true`),
			"kubectl-edit Update", "kubectl-edit", "kubectl edit",
		},
		"deleted":  {deployment(deleted, helm, `"replicas":2,"paused":true`), "-", "not recorded", "deleted"},
		"unpaused": {deployment("", helm, `"replicas":2`), "-", "not recorded", "wrote"},
	} {
		key := "/registry/deployments/pos/" + name
		putKey(t, m.client, key, deployment("", helm, `"replicas":2,"paused":true`))
		putKey(t, m.client, key, c.value)

		for limit, want := range map[string]string{"2": `helm Apply\n.*  ` + c.history, "1": c.history} {
			got := mustRun(t, "history", key, "--limit", limit, "--endpoints", m.at)
			if !regexp.MustCompile(`  ` + want + `\n$`).MatchString(got) {
				t.Errorf("%s: want %q last:\n%s", name, want, got)
			}
		}
		m.want("revert "+key, "error: …  "+c.revert+" deployment/"+name+" -n pos …")

		page := consolePage(t, m.at, "key?key="+key)
		if !strings.Contains(page, "Written by</dt><dd>"+c.console+"<") || !strings.Contains(page, "managedFields") {
			t.Errorf("%s: want the writer %q, and the link to managedFields:\n%s", name, c.console, page)
		}
		page = consolePage(t, m.at, "history?key="+key)
		if got := strings.Count(page, "helm</small>"); got != 1 {
			t.Errorf("%s: the console names helm for %d versions, want 1", name, got)
		}
	}
}
