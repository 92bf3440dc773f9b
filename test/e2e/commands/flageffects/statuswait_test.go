//go:build linux

package flageffects

import (
	"testing"

	"limpet/test/e2e/harness/proc"
)

// TestStatusWait adds a learner that never starts. Writes still work, so only --wait fails.
func TestStatusWait(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	m.ask("status", "--wait=1m").ok()

	m.ask("member", "add", "m2", "--learner", "--peer-urls=http://"+proc.FreeAddr(t)).ok()
	m.ask("status").ok()
	m.ask("status", "--wait=1s").wantFailure("does not answer")
}
