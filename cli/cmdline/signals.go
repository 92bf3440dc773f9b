package cmdline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"
)

// CancelOnSignal returns an action that runs do, and cancels its context on the first signal to stop, so that
// do can remove unfinished files. The second signal ends the process, unless it is a hang-up: a terminal that closes
// sends two.
func CancelOnSignal(do cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		ctx, cancel := context.WithCancelCause(c.Context)
		defer cancel(nil)
		came := make(chan os.Signal, 1)
		for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
			if !signal.Ignored(s) { // ignored under nohup
				signal.Notify(came, s)
			}
		}
		defer signal.Stop(came)
		ignored := make(chan os.Signal, 1)
		if !signal.Ignored(syscall.SIGHUP) {
			signal.Notify(ignored, syscall.SIGHUP)
		}
		defer signal.Stop(ignored)
		// Owner: this call. It ends with its context.
		go func() {
			select {
			case s := <-came:
				signal.Stop(came)
				_, _ = fmt.Fprintf(c.App.ErrWriter, "limpet: %v: cleaning up, please wait\n", s)
				cancel(fmt.Errorf("stopped by a signal (%v)", s))
			case <-ctx.Done():
			}
		}()
		c.Context = ctx
		err := do(c)
		cause := context.Cause(ctx)
		if err == nil || cause == nil || errors.Is(err, cause) {
			return err
		}
		return fmt.Errorf("%w: %v", cause, err) // err may say what is left to do, but must not set the exit code
	}
}

// AllCancelOnSignal applies CancelOnSignal to all these commands.
func AllCancelOnSignal(commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Action = CancelOnSignal(c.Action)
	}
	return commands
}
