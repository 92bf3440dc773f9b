package archive

import (
	"errors"
	"testing"
	"time"
)

// TestCopyIsNoSuccessorWhileTheOriginalGoesOn starts an older copy of a data directory with the same place.
func TestCopyIsNoSuccessorWhileTheOriginalGoesOn(t *testing.T) {
	c, copied := newTestCluster(t, 1), newTestCluster(t, 1)
	c.put("a", "1")
	c.ship()
	copied.members[0].cfg.Place, copied.now = c.place, c.now.Add(time.Hour)
	copied.ship()
	if line, err := Successor(t.Context(), c.place); err != nil || line.Cluster() != "abc.2" {
		t.Fatalf("after the original has ended: got %v and %v, want abc.2", line, err)
	}
	c.now = c.now.Add(2 * time.Hour)
	c.put("a", "2")
	c.ship()
	if line, err := Successor(t.Context(), c.place); !errors.Is(err, ErrNoSuccessor) {
		t.Errorf("after the original has gone on: got %v and %v, want a refusal", line, err)
	}
}
