//go:build linux

package scenario

import (
	"context"
	"testing"

	"limpet/e2e/hosts"
)

// writesBeyondLog is a number of writes after which a short log has dropped all entries from before them.
const writesBeyondLog = 1500

// maxPartitions is how often followerOvertaken tries to make a follower need the leader's database.
const maxPartitions = 8

// followerOutdated starts a follower again after the others' logs have dropped entries that it needs.
func followerOutdated(t *testing.T, c *Cluster) {
	s := startLoad(t, c)
	lost := c.Others(c.Leader(c.Members()...))[0]
	lost.Process.Kill()
	s.waitWrites(writesBeyondLog)
	lost.Start()
	s.waitSnapshot(lost)
	s.waitSomeWrites()
	s.stopAndCheck()
}

// followerOvertaken cuts a follower off until the others' logs have dropped entries that it needs. The
// follower runs all the time. A watch at it must get all events, also those that the follower takes from the
// leader's database.
func followerOvertaken(t *testing.T, c *Cluster) {
	s := startLoad(t, c)
	lost := c.Others(c.Leader(c.Members()...))[0]
	s.watch(lost, false)
	// After a partition of a few seconds, the follower sometimes catches up without the leader's database.
	for range maxPartitions {
		c.Net.Partition([]*hosts.Host{lost.Host}, hostsOf(c.Others(lost)))
		s.waitWrites(writesBeyondLog)
		c.Net.HealAll()
		lost.WaitReady()
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout) // the line may follow the first answer
		err := lost.Process.Log.Wait(ctx, s.Program.SnapshotMessage)
		cancel()
		if err == nil {
			break
		}
		t.Logf("%s has caught up without the leader's database", lost.Name)
	}
	s.waitSnapshot(lost)
	s.waitSomeWrites()
	s.stopAndCheck()
}

// waitSnapshot waits until m has taken over the leader's database and answers.
func (s *loadTest) waitSnapshot(m *Member) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	if err := m.Process.Log.Wait(ctx, s.Program.SnapshotMessage); err != nil {
		s.t.Fatalf("%s has not taken over the leader's database: %v", m.Name, err)
	}
	m.WaitReady()
}
