package setup

import (
	"strings"
	"testing"
)

// TestEtcdctlV2KeepsV3Commands checks command lines that v0.5.0 ran in spite of ETCDCTL_API=2.
func TestEtcdctlV2KeepsV3Commands(t *testing.T) {
	cleanEnv(t)
	t.Setenv("ETCDCTL_API", "2")
	for _, line := range []string{
		"", "help", "version", "put get set", "put a -- --version", "get --prefix a", "-w json member list",
		"--cacert ca get a", "member remove 1", "watch a", "endpoint health", "snapshot save ls",
	} {
		if code, done := runEtcdctlV2(strings.Fields(line)); done {
			t.Errorf("%q: got exit code %d, want it left to the v3 etcdctl", line, code)
		}
	}
}
