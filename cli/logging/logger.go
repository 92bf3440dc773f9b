// Package logging answers: where do the lines of the log go, and in which form?
package logging

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"limpet/cli/cmdline"
	"limpet/cli/printer"
)

// Logger is the log of a member or a witness. Its level can be changed at any time.
type Logger struct {
	*slog.Logger
	level *slog.LevelVar
	close func()
}

// Open opens the log. Keys and layout are those of etcd's JSON lines: level, ts, msg.
func Open(level, format, outputs string) (*Logger, error) {
	log := &Logger{level: new(slog.LevelVar)}
	if err := log.SetLevel(level); err != nil {
		return nil, err
	}
	w, closeAll, err := openOutputs(outputs, func(output string, lines int) {
		log.Error("log lines were dropped because the log output stalled", "output", output, "lines", lines)
	})
	if err != nil {
		return nil, err
	}
	log.close = closeAll
	opts := &slog.HandlerOptions{Level: log.level, ReplaceAttr: etcdAttr, AddSource: format == "json"}
	switch format {
	case "json":
		log.Logger = slog.New(slog.NewJSONHandler(w, opts))
	case "text", "console":
		log.Logger = slog.New(slog.NewTextHandler(w, opts))
	default:
		closeAll()
		return nil, cmdline.InvalidValue("log-format", format, "json or text")
	}
	return log, nil
}

// Close waits until all lines are written, and closes the files. It gives up an output that hangs.
func (l *Logger) Close() { l.close() }

// SetLevel sets the level by the names that etcd takes (zapcore.Level.UnmarshalText), in upper or lower case.
func (l *Logger) SetLevel(name string) error {
	switch strings.ToLower(name) {
	case "debug":
		l.level.Set(slog.LevelDebug)
	case "info", "":
		l.level.Set(slog.LevelInfo)
	case "warn", "warning":
		l.level.Set(slog.LevelWarn)
	case "error", "dpanic", "panic", "fatal":
		l.level.Set(slog.LevelError)
	default:
		return cmdline.InvalidValue("log-level", name, "debug, info, warn or error")
	}
	return nil
}

// LevelName returns the level in lower case.
func (l *Logger) LevelName() string { return strings.ToLower(l.level.Level().String()) }

// ToTerminal reports whether all outputs of the log are terminals.
func ToTerminal(outputs string) bool {
	for _, o := range cmdline.SplitList(outputs) {
		switch {
		case o == "stdout" && printer.IsTerminal(os.Stdout):
		case (o == "default" || o == "stderr") && printer.IsTerminal(os.Stderr):
		default:
			return false
		}
	}
	return true
}

// openOutputs gives each output its own queue, so that one that hangs or fails does not affect the others.
func openOutputs(outputs string, onDropped func(output string, lines int)) (io.Writer, func(), error) {
	var queues []io.Writer
	var closers []func()
	closeAll := func() {
		var wg sync.WaitGroup
		for _, closeOne := range closers {
			// Owner: this call; ends after maxFlushWait at the latest.
			wg.Go(func() { runBriefly(closeOne) })
		}
		wg.Wait()
	}

	names := cmdline.SplitList(outputs)
	if len(names) == 0 {
		names = []string{"stderr"}
	}
	for _, name := range names {
		f, err := openOutput(name)
		if err != nil {
			closeAll()
			return nil, nil, fmt.Errorf("--log-outputs: %w", err)
		}

		q := &logQueue{out: f, onDropped: func(lines int) { onDropped(name, lines) }}
		queues = append(queues, q)
		closers = append(closers, func() {
			q.flush()
			if f != os.Stderr && f != os.Stdout {
				_ = f.Close()
			}
		})
	}
	return io.MultiWriter(queues...), closeAll, nil
}

func openOutput(name string) (*os.File, error) {
	switch name {
	case "default", "stderr", "systemd/journal": // systemd takes stderr into its journal
		return os.Stderr, nil
	case "stdout":
		return os.Stdout, nil
	}
	return os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
}

// etcdAttr gives attributes the names and forms that etcd has, for programs that process its logs.
func etcdAttr(groups []string, a slog.Attr) slog.Attr {
	if len(groups) > 0 {
		return a
	}
	switch {
	case a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime: // raft logs a duration under the same key
		return slog.String("ts", a.Value.Time().UTC().Format("2006-01-02T15:04:05.000000Z0700"))
	case a.Key == slog.LevelKey:
		return slog.String(slog.LevelKey, strings.ToLower(a.Value.String()))
	case a.Key == slog.SourceKey:
		if at, ok := a.Value.Any().(*slog.Source); ok && at != nil {
			return slog.String("caller", fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(at.File)), path.Base(at.File), at.Line))
		}
	}
	if d, ok := a.Value.Any().(time.Duration); ok {
		return slog.String(a.Key, d.String())
	}
	return a
}
