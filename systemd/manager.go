package systemd

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"

	"limpet/internal/wait"
)

const (
	// extendInterval is the time between two requests for more time to start. Each asks for extendBy, which is
	// longer, since a request may be late or lost.
	extendInterval = 10 * time.Second
	extendBy       = 60 * time.Second
	// feedsPerTimeout is how often the watchdog is notified within its timeout. sd_watchdog_enabled(3)
	// recommends two.
	feedsPerTimeout = 3
)

// Manager is the service manager that has started this process. Without one, its methods do nothing. All
// methods may be called concurrently.
type Manager struct {
	logger          *slog.Logger
	watchdogTimeout time.Duration // 0: there is no watchdog

	mu     sync.Mutex // guards status
	status string     // the last one that was sent
}

// FromEnvironment finds the service manager by NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID. It logs if they
// are not valid.
func FromEnvironment(log *slog.Logger) *Manager {
	wait, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("the service manager's watchdog cannot be used", "error", err)
	}
	return &Manager{logger: log, watchdogTimeout: wait}
}

// Ready reports that the member is serving.
func (m *Manager) Ready() {
	const status = "serving"
	m.setStatus(status)
	m.notify(daemon.SdNotifyReady + "\n" + statusLine(status))
}

// Stopping reports that the member is stopping.
func (m *Manager) Stopping() { m.notify(daemon.SdNotifyStopping + "\n" + statusLine("stopping")) }

// Reload calls do, and reports that the configuration is being read again meanwhile.
func (m *Manager) Reload(do func()) {
	state := daemon.SdNotifyReloading
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err == nil {
		state += fmt.Sprintf("\nMONOTONIC_USEC=%d", now.Nano()/int64(time.Microsecond)) // for Type=notify-reload
	}
	m.notify(state)
	do()
	m.notify(daemon.SdNotifyReady)
}

// Starting asks for more time to start until ctx ends, since a start may wait for boards that are switched
// off. It also reports the status that doing returns. And it notifies the watchdog, since a running process
// can start a member again.
func (m *Manager) Starting(ctx context.Context, doing func() string) {
	more := fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\n", extendBy.Microseconds())
	every := extendInterval
	if m.watchdogTimeout > 0 {
		more += daemon.SdNotifyWatchdog + "\n"
		every = min(every, m.watchdogTimeout/feedsPerTimeout)
	}
	tick := time.NewTicker(every / 10)
	defer tick.Stop()
	var extended time.Time
	for {
		state := ""
		if now := time.Now(); now.Sub(extended) >= every {
			extended = now
			state = more
		}
		if text := doing(); m.setStatus(text) {
			state += statusLine(text)
		}
		if state != "" {
			m.notify(state)
		}
		if !wait.For(ctx.Done(), tick.C) {
			return
		}
	}
}

// setStatus stores the status. It returns false if the status is empty or has not changed.
func (m *Manager) setStatus(status string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if status == "" || status == m.status {
		return false
	}
	m.status = status
	return true
}

// Feed notifies the watchdog until ctx ends, as long as alive returns nil. alive has to return before the
// next notification is due. Without a watchdog, Feed returns at once.
func (m *Manager) Feed(ctx context.Context, alive func(context.Context) error) {
	if m.watchdogTimeout <= 0 {
		return
	}
	every := m.watchdogTimeout / feedsPerTimeout
	tick := time.NewTicker(every)
	defer tick.Stop()
	failing := false
	for {
		if err := withTimeout(ctx, every, alive); err == nil {
			m.notify(daemon.SdNotifyWatchdog)
			failing = false
		} else if ctx.Err() == nil && !failing {
			failing = true
			m.logger.Error("this member makes no progress; if this continues, the service manager's watchdog restarts it", "watchdog", m.watchdogTimeout, "error", err)
		}
		if !wait.For(ctx.Done(), tick.C) {
			return
		}
	}
}

// withTimeout calls do with a timeout.
func withTimeout(ctx context.Context, d time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return do(ctx)
}

func statusLine(text string) string { return "STATUS=" + text }

// notify sends a state to the service manager.
func (m *Manager) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		m.logger.Warn("the service manager cannot be notified of this member's state", "state", state, "error", err)
	}
}
