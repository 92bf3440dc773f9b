// Package autocompact answers: when does the leader compact, and to which revision?
package autocompact

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"time"

	"limpet/internal/wait"
)

// Retention says how much history is kept: that of a period, or a number of revisions. The zero value keeps all.
type Retention struct {
	period    time.Duration
	revisions int64
}

// ParseRetention reads --auto-compaction-mode and --auto-compaction-retention.
func ParseRetention(mode, s string) (Retention, error) {
	invalid := func(want string) (Retention, error) {
		return Retention{}, fmt.Errorf("--auto-compaction-retention is %q, want %s", s, want)
	}
	n, err := strconv.ParseInt(s, 10, 64)
	switch mode {
	case "revision":
		if err != nil || n < 0 {
			return invalid("a number of revisions to keep")
		}
		return Retention{revisions: n}, nil
	case "periodic", "":
		const want = "hours, or a duration such as 30m"
		if err == nil { // a number without a unit means hours
			if n < 0 || n > math.MaxInt64/int64(time.Hour) {
				return invalid(want)
			}
			return Retention{period: time.Duration(n) * time.Hour}, nil
		}
		d, err := time.ParseDuration(s)
		if err != nil || d < 0 {
			return invalid(want)
		}
		return Retention{period: d}, nil
	}
	return Retention{},
		fmt.Errorf("unknown auto-compaction-mode %q: --auto-compaction-mode is periodic or revision", mode)
}

// Compactor proposes compactions while this member leads, by etcd's rules. In mode periodic it notes the revision ten
// times per period (per hour, if the period is longer), and compacts to the revision of one period ago. In mode
// revision it compacts every five minutes, and keeps the given number of revisions.
type Compactor struct {
	Retention Retention
	Revision  func() int64
	IsLeading func() bool
	Compact   func(ctx context.Context, rev int64) error
	Logger    *slog.Logger
}

const (
	revisionInterval = 5 * time.Minute
	samplesPerPeriod = 10
)

// Run compacts until ctx ends.
func (c *Compactor) Run(ctx context.Context) {
	switch {
	case c.Retention.period > 0:
		c.runPeriodic(ctx)
	case c.Retention.revisions > 0:
		c.runByRevision(ctx)
	}
}

func (c *Compactor) runPeriodic(ctx context.Context) {
	interval := max(min(c.Retention.period, time.Hour)/samplesPerPeriod, time.Millisecond)
	retained := int(c.Retention.period/interval) + 1
	samples := []int64{c.Revision()}
	last, since, pause := int64(0), time.Now(), c.Retention.period
	for wait.Sleep(ctx.Done(), interval) {
		// samples[0] is the revision of one period ago.
		if rev := samples[0]; time.Since(since) >= pause && rev != last && c.compactTo(ctx, rev) {
			last, since, pause = rev, time.Now(), min(c.Retention.period, time.Hour)
		}
		samples = append(samples, c.Revision())
		if len(samples) > retained {
			samples = samples[1:]
		}
	}
}

func (c *Compactor) runByRevision(ctx context.Context) {
	last := int64(0)
	for wait.Sleep(ctx.Done(), revisionInterval) {
		if rev := c.Revision() - c.Retention.revisions; rev > 0 && rev != last && c.compactTo(ctx, rev) {
			last = rev
		}
	}
}

// compactTo reports whether it has compacted.
func (c *Compactor) compactTo(ctx context.Context, rev int64) bool {
	if !c.IsLeading() {
		return false
	}
	if err := c.Compact(ctx, rev); err != nil {
		c.Logger.Warn("auto compaction failed; trying again at the next interval", "revision", rev, "error", err)
		return false
	}
	c.Logger.Info("auto compaction done", "revision", rev)
	return true
}
