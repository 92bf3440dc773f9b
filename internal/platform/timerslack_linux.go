package platform

import (
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// defaultTimerSlack is that of Linux (prctl(2), PR_SET_TIMERSLACK).
	defaultTimerSlack = 50 * time.Microsecond
	timerSlack        = 500 * time.Microsecond
)

// RelaxTimers lets the kernel end the sleeps of this process a little later. While the log is synced, Go's
// monitor thread wakes every 20 µs plus the slack, which is a fifth of the CPU time of one client's puts. No
// request waits for a timer, unless it waits for a slow disk or a long link anyway.
//
// A slack that an operator has set stays (TimerSlackNSec= of systemd). So does that of a single core, where no
// goroutine runs during a sync until the monitor has noticed it.
func RelaxTimers() {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && time.Duration(slack) == defaultTimerSlack && runtime.GOMAXPROCS(0) > 1 {
		// New threads inherit it. A build with cgo returns an error, and only needs more CPU time.
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}
