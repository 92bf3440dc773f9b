package events

import (
	"fmt"
	"time"

	"golang.org/x/time/rate"
)

// Damper decides which changes of one state are reported, so that a state that flaps does not flood the log. It
// allows ten reports at once, and then one in ten minutes. The last state is always reported in the end.
type Damper struct {
	state   string // the newest one that has lasted
	settle  time.Duration
	seen    string // by the last call of Observe
	since   time.Time
	changes int // of state, since the last report
	reports *rate.Limiter
}

// NewDamper returns a Damper that begins with state, and ignores states that last less than settle.
func NewDamper(state string, settle time.Duration) *Damper {
	return &Damper{state: state, seen: state, settle: settle, reports: rate.NewLimiter(rate.Every(10*time.Minute), 10)}
}

// Observe notes the current state, and returns whether it is to be reported now. suffix is for the end of that
// report; it is empty unless changes were left out.
func (d *Damper) Observe(state string) (suffix string, report bool) {
	if state != d.seen {
		d.seen, d.since = state, time.Now()
	}
	if state != d.state && time.Since(d.since) >= d.settle {
		d.state = state
		d.changes++
	}
	if d.changes == 0 || state != d.state || !d.reports.Allow() {
		return "", false
	}
	if d.changes > 1 {
		suffix = fmt.Sprintf(" (%d changes since the last report)", d.changes)
	}
	d.changes = 0
	return suffix, true
}

// IsSettled reports whether the last state that was observed has lasted long enough to count.
func (d *Damper) IsSettled() bool { return d.seen == d.state }
