package ops

import (
	"sync/atomic"
	"time"
)

// Snapshots counts the snapshots that this member takes on schedule.
type Snapshots struct {
	succeeded atomic.Int64 // Unix seconds; 0: never since the start
	bytes     atomic.Int64
	failed    atomic.Int64
}

// Note counts a snapshot: its size, or the error that prevented it.
func (s *Snapshots) Note(bytes int64, err error) {
	if err != nil {
		s.failed.Add(1)
		return
	}
	s.succeeded.Store(time.Now().Unix())
	s.bytes.Store(bytes)
}

func (s *Snapshots) register(m *Metrics) {
	gauge := func(name, help string, v *atomic.Int64) {
		m.addGauge(name, help, func() float64 { return float64(v.Load()) })
	}
	gauge("limpet_snapshot_last_success_timestamp_seconds", "Unix time at which the newest scheduled snapshot was "+
		"complete: in the directory and, on the leader, in the bucket. 0 if none since the start.", &s.succeeded)
	gauge("limpet_snapshot_size_bytes", "Size of the newest scheduled snapshot.", &s.bytes)
	m.addCounter("limpet_snapshot_failures_total", "Scheduled snapshots that could not be taken or uploaded.",
		func() float64 { return float64(s.failed.Load()) })
}
