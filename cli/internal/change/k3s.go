package change

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const k3sStartTimeout = 5 * time.Minute

// WithoutK3s calls replaceData. If k3s runs, it is stopped meanwhile, since its controllers remember the old data. It
// is started again also after a failure.
func WithoutK3s(ctx context.Context, w io.Writer, replaceData func() error) (err error) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a lost ssh connection must not leave services stopped
	ctx = context.WithoutCancel(ctx)
	if IsRunning(ctx, "k3s") {
		defer func() {
			ctx, cancel := context.WithTimeout(ctx, k3sStartTimeout)
			defer cancel()
			_, _ = fmt.Fprintln(w, "starting k3s")
			err = errors.Join(err, Control(ctx, "k3s", "start"))
		}()
		if err := Control(ctx, "k3s", "stop"); err != nil {
			return err
		}
	}
	return replaceData()
}
