package cmdline

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"
)

// CancelOnSignal returns an action that runs do, and cancels its context on the first signal to stop, so that
// do can remove unfinished files. The second signal ends the process.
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
		// Owner: this call. It ends with its context.
		go func() {
			select {
			case s := <-came:
				signal.Stop(came)
				_, _ = fmt.Fprintf(c.App.ErrWriter, "limpet: %v: removing unfinished files; "+
					"send the signal again to exit at once\n", s)
				cancel(fmt.Errorf("stopped by a signal (%v)", s))
			case <-ctx.Done():
			}
		}()
		c.Context = ctx
		err := do(c)
		if err != nil && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	}
}

// AllCancelOnSignal applies CancelOnSignal to all these commands.
func AllCancelOnSignal(commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Action = CancelOnSignal(c.Action)
	}
	return commands
}
