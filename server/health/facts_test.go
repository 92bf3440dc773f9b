package health

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"limpet/api/ops"
	"limpet/internal/events"
	"limpet/internal/fileutil"
	"limpet/internal/finding"
	"limpet/server/backups"
	"limpet/server/datadir"
	"limpet/server/settings"
	"limpet/sqlstore/wear"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// newMonitor returns the monitor of a member whose disk answers with spaceOf.
func newMonitor(t *testing.T, spaceOf func(string) (fileutil.Space, error)) *Monitor {
	t.Helper()
	dir, err := datadir.Open(sim.TempDir(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() })

	all := events.Open(dir.File(datadir.EventsFile))
	t.Cleanup(all.Close)

	cfg := &settings.Start{Config: settings.DefaultConfig()}
	cfg.Hooks.SpaceOf = spaceOf
	return New(Config{
		Settings: cfg, Log: &finding.Log{Logger: slog.New(slog.DiscardHandler)}, Events: all,
		Metrics: ops.NewMetrics(), Wear: wear.NewMeter(), Dir: dir, Backup: new(backups.Runner),
	})
}

func TestDiskThatHangsDelaysOnlyTheFirstReport(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		var free atomic.Int64
		answers := make(chan struct{}, 1)
		m := newMonitor(t, func(string) (fileutil.Space, error) {
			<-answers
			return fileutil.Space{Total: 1 << 30, Free: free.Add(1)}, nil
		})
		want := func(free int64, delay time.Duration) {
			t.Helper()
			began := time.Now() // the time is simulated
			disks := m.recentBoard().Disks
			if took := time.Since(began); len(disks) != 1 || disks[0].FreeBytes != free || took != delay {
				t.Errorf("got %+v after %v, want %d free bytes after %v", disks, took, free, delay)
			}
		}

		answers <- struct{}{}
		want(1, 0)
		want(1, boardTimeout)
		want(1, 0)

		time.Sleep(maxBoardAge)
		if got := m.recentBoard().Findings; got.Level() != finding.Warning || !got[0].IsUnknown {
			t.Errorf("with old facts: got %+v, want a warning that they are unknown", got)
		}

		close(answers)
		time.Sleep(time.Second)
		want(3, 0)
		if got := m.recentBoard().Findings; len(got) > 0 {
			t.Errorf("with new facts: got %+v, want no finding", got)
		}
	})
}
