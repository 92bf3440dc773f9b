package logging

import (
	"bytes"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/internal/wait"
)

// maxFlushWait is how long an output that hangs may delay the start or the end of the process.
const maxFlushWait = 2 * time.Second

// runBriefly calls write, and waits at most maxFlushWait for it.
func runBriefly(write func()) {
	done := make(chan struct{})
	// Owner: none; ends when the output takes the bytes, or with the process.
	go func() {
		defer close(done)
		write()
	}()
	wait.Sleep(done, maxFlushWait)
}

// GuardStderr is for commands that run as a service. It keeps a broken stderr from ending the process, and from
// blocking the lines that the app prints beside the log, such as its last error.
func GuardStderr(app *cli.App) {
	// Otherwise Go ends a process that writes to a closed pipe on stdout or stderr.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	app.ErrWriter = briefWriter{app.ErrWriter}
}

// briefWriter writes with runBriefly, and ignores errors.
type briefWriter struct{ out io.Writer }

// Write implements io.Writer.
func (w briefWriter) Write(text []byte) (int, error) {
	kept := bytes.Clone(text)
	runBriefly(func() { _, _ = w.out.Write(kept) })
	return len(text), nil
}
