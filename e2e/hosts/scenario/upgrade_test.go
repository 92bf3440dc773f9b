//go:build linux

package scenario

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"limpet/e2e/proc"
	"limpet/e2e/programs"
)

// upgradeScenarios are about clusters with two versions of limpet.
var upgradeScenarios = []limpetScenario{
	{"Upgrade", tokenLimpet, 3, upgrade},
	{"UpgradeStatic", staticLimpet, 3, upgrade},
	{"OlderAgain", tokenLimpet, 3, olderAgain},
	{"OlderAgainStatic", staticLimpet, 3, olderAgain},
	{"OlderJoins", tokenLimpet, 4, olderJoins},
	{"OlderJoinsStatic", staticLimpet, 4, olderJoins},
}

// olderLimpet returns the path of a limpet that supports only format 1 of log entries, and tells the other
// members so. It is LIMPET_OLDER_BIN, or built for the test.
func olderLimpet(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("LIMPET_OLDER_BIN"); path != "" {
		return path
	}
	path := filepath.Join(t.TempDir(), "limpet-older")
	if err := programs.BuildLimpet(t.Context(), path, "DEFINE=limpet/raftfsm.formatLimit=1"); err != nil {
		t.Fatal(err)
	}
	return path
}

// upgrade replaces three older limpets one by one with the current one while clients write. One of them is
// replaced by the older version again meanwhile. The log must keep the old format until no member runs the
// older version.
func upgrade(t *testing.T, c *Cluster) {
	older, present := olderLimpet(t), proc.Binary(t, proc.Limpet)
	for _, m := range c.spares {
		m.Process.Use(older)
	}
	b := c.startThree()
	s := startLoad(t, c)
	ids := c.waitVoters(b...)
	s.switchProgram(b[0], present)
	s.switchProgram(b[1], present)
	s.checkOldFormat(ids)
	s.switchProgram(b[0], older)
	s.checkOldFormat(ids)
	s.switchProgram(b[0], present)
	s.checkOldFormat(ids)
	s.switchProgram(b[2], present)
	s.waitNewestFormat(ids)
	s.switchProgram(b[0], present) // a restart with a log of both formats
	s.stopAndCheck()
}

// switchProgram restarts m with the program at path and the same data.
func (s *loadTest) switchProgram(m *Member, path string) {
	s.t.Helper()
	m.Stop()
	s.waitSomeWrites()
	m.Process.Use(path)
	m.Start()
	m.WaitReady()
	s.waitSomeWrites()
}

// checkOldFormat checks that all logs have only entries of format 1.
func (s *loadTest) checkOldFormat(ids []uint64) {
	s.t.Helper()
	for _, m := range s.members {
		if got := m.countFormats(ids); got[1] == 0 || len(got) > 1 {
			s.t.Errorf("the log of %s has these numbers of entries by format: %v, want only format 1 while an older limpet is a member", m.Name, got)
		}
	}
}

// newestFormat is the format of log entries that the current limpet writes.
const newestFormat = 8

// waitNewestFormat waits until all logs have entries of the newest format.
func (s *loadTest) waitNewestFormat(ids []uint64) {
	s.t.Helper()
	var got map[byte]int
	s.Eventually("the newest format in all logs", func(context.Context) error {
		for _, m := range s.members {
			if got = m.countFormats(ids); got[newestFormat] == 0 {
				return fmt.Errorf("the log of %s has these numbers of entries by format: %v", m.Name, got)
			}
		}
		return nil
	})
	s.t.Logf("numbers of entries by format in one log: %v", got)
}

// countFormats returns the number of entries in m's log by format. The format is the byte before the ID of
// the member that proposed the entry; see package raftfsm. IDs are random, so the same bytes do not appear
// elsewhere in a log.
func (m *Member) countFormats(proposers []uint64) map[byte]int {
	m.cluster.t.Helper()
	files, err := filepath.Glob(filepath.Join(m.DataDir, "raft", "*.wal"))
	if err != nil || len(files) == 0 {
		m.cluster.t.Fatalf("the log of %s: files %v, %v", m.Name, files, err)
	}
	count := map[byte]int{}
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			continue // it was trimmed away
		}
		for _, id := range proposers {
			for before, rest, found := bytes.Cut(data, binary.BigEndian.AppendUint64(nil, id)); found; before, rest, found = bytes.Cut(rest, binary.BigEndian.AppendUint64(nil, id)) {
				count[before[len(before)-1]]++
			}
		}
	}
	return count
}

const upgradeMessage = "upgrade limpet"

// olderAgain starts an older limpet with data that has entries in a newer format. It must refuse to run, and
// not change the data.
func olderAgain(t *testing.T, c *Cluster) {
	older := olderLimpet(t)
	b := c.startThree()
	s := startLoad(t, c)
	ids := c.waitVoters(b...)
	s.waitNewestFormat(ids)
	leader := c.Leader(b...)
	for _, m := range []*Member{leader, c.Others(leader)[0]} {
		m.Stop()
		before := m.readLog()
		m.Process.Use(older)
		m.Start()
		m.checkExit(1, upgradeMessage)
		if after := m.readLog(); !maps.Equal(before, after) {
			t.Errorf("an older limpet has changed the log of %s", m.Name)
		}
		s.waitSomeWrites()
		m.Process.Use(proc.Binary(t, proc.Limpet))
		m.Start()
		m.WaitReady()
	}
	s.stopAndCheck()
}

// readLog returns the contents of m's raft log files by name. The member must not run.
func (m *Member) readLog() map[string]string {
	m.cluster.t.Helper()
	all := map[string]string{}
	names, err := filepath.Glob(filepath.Join(m.DataDir, "raft", "*.wal"))
	if err != nil || len(names) == 0 {
		m.cluster.t.Fatalf("the log of %s: files %v, %v", m.Name, names, err)
	}
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			m.cluster.t.Fatal(err)
		}
		all[name] = string(data)
	}
	return all
}

// olderJoins has an older limpet without data join a cluster whose log it cannot read. It must not get in.
func olderJoins(t *testing.T, c *Cluster) {
	b := c.startThree()
	before := c.waitVoters(b...)
	s := startLoad(t, c)
	s.waitNewestFormat(before)
	late := c.spares[0]
	late.Process.Use(olderLimpet(t))
	if c.Program.FindsMembers {
		late.startWithToken(joinFlag(b[0]))
	} else {
		late.Process.Launch(c.Program.Flags(late, append(slices.Clone(b), late), false)...)
	}
	const needed = "the log of this cluster has format 14" // a new member must read databases with checksums
	late.waitStatus("is in no cluster yet", needed, upgradeMessage)
	late.checkStatusStays("is in no cluster yet", upgradeMessage)
	checkUnharmed(t, s, before)
}
