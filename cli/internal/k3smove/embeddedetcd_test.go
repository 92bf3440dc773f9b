package k3smove

import (
	"testing"

	"limpet/internal/testbed/golden"
)

// TestReleaseScript keeps the file current that TestNodesAfterMove in e2e/kube runs on a real API server.
func TestReleaseScript(t *testing.T) {
	golden.File(t, "testdata/release-node.txt", releaseScript()+"\n")
}
