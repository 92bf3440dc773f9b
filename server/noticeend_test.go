package server

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"limpet/backup/encryption"
	"limpet/backup/snapshot"
	"limpet/internal/finding"
	"limpet/server/datadir"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

func (m *member) hasNotice(text string) bool {
	hasText := func(n finding.Notice) bool { return strings.Contains(n.Text, text) }
	return slices.ContainsFunc(m.log.Notices.Recent(), hasText)
}

// wantNoticeToEnd waits for a notice, removes its cause, and wants the notice to be gone at once.
func wantNoticeToEnd(t *testing.T, m *member, text string, mend func() error) {
	t.Helper()
	testtime.Until(t, "the notice: "+text, func() bool { return m.hasNotice(text) })
	if err := mend(); err != nil {
		t.Fatal(err)
	}
	if m.hasNotice(text) {
		t.Errorf("the notice %q stays after its cause is gone", text)
	}
}

func TestNoticesEndWithTheirCause(t *testing.T) { simulate(t, testNoticesEndWithTheirCause) }

func testNoticesEndWithTheirCause(t *testing.T) {
	recovery, public, err := encryption.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cfg := newConfig(t)
	cfg.Snapshots.Schedule = "@every 12h" // not at noon, which the simulated clock may pass
	cfg.Backup.Place, cfg.Backup.PublicKey = sim.TempDir(t), public
	cfg.RestoreIfEmpty, cfg.RecoveryKeyFile = true, filepath.Join(sim.TempDir(t), "key")
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	first := cfg
	first.RestoreIfEmpty, first.RecoveryKeyFile = false, ""
	start(t, first).stop()
	if err := os.Chmod(cfg.DataDir, 0o777); err != nil {
		t.Fatal(err)
	}
	m := start(t, cfg)
	wantNoticeToEnd(t, m, "may change the data directory", func() error { return os.Chmod(cfg.DataDir, 0o700) })
	wantNoticeToEnd(t, m, "--restore-if-empty could not", func() error {
		time.Sleep(time.Minute)
		return os.WriteFile(cfg.RecoveryKeyFile, []byte(recovery), 0o600)
	})
	if other := t.TempDir(); !snapshot.IsOnSameDisk(other, cfg.DataDir) {
		wantNoticeToEnd(t, m, "on the same disk", func() error {
			return errors.Join(os.Rename(cfg.Backup.Place, filepath.Join(sim.TempDir(t), "old")),
				os.Symlink(other, cfg.Backup.Place))
		})
	}

	keeper, release, err := m.backup.NewKeeper()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	obstacle := filepath.Join(cfg.DataDir, datadir.SnapshotsFolder)
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_ = keeper.Once(t.Context()) // fails
	wantNoticeToEnd(t, m, "the scheduled snapshot failed", func() error {
		_ = os.Remove(obstacle) // else the snapshot fails
		return keeper.Once(t.Context())
	})
}

func TestNoticeEndsWithTheBackup(t *testing.T) { simulate(t, testNoticeEndsWithTheBackup) }

func testNoticeEndsWithTheBackup(t *testing.T) {
	cfg := newConfig(t)
	with := cfg
	with.Backup.Place = sim.TempDir(t)
	m := start(t, with)
	testtime.Until(t, "the cluster to remember", func() bool { return m.node.Membership().Backup != nil })
	m.stop()
	m = start(t, cfg)
	wantNoticeToEnd(t, m, "on the same disk", func() error {
		err := adminOf(t, cfg.DataDir).EndBackup(t.Context())
		testtime.Until(t, "the end of the backup", func() bool { return m.backup.Report() == nil })
		return err
	})
}
