package programs

import (
	"time"
)

// PollPause returns the pause before the next check of a condition for which a test has waited since began.
// Many checks start a program, and without a growing pause they would take the processors from the servers that
// they wait for. A wait gets at most a tenth longer, or shortest.
func PollPause(shortest time.Duration, began time.Time) time.Duration {
	return max(shortest, min(time.Since(began)/10, time.Second))
}
