package events

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// maxMessages bounds the number of messages whose repetitions are counted.
const maxMessages = 256

// LimitRepeats returns a logger that keeps a lasting trouble from filling the log. It passes on each warning or error
// with the attribute "error" ten times, and then twice an hour. The other repetitions become debug lines.
func LimitRepeats(log *slog.Logger) *slog.Logger {
	return slog.New(repeatLimiter{log.Handler(), &repeats{byMessage: make(map[string]*rate.Limiter)}})
}

type repeatLimiter struct {
	slog.Handler
	repeats *repeats
}

type repeats struct {
	mu        sync.Mutex // guards byMessage
	byMessage map[string]*rate.Limiter
}

// allow counts a message, and reports whether it may be logged.
func (r *repeats) allow(message string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	limiter := r.byMessage[message]
	if limiter == nil {
		if len(r.byMessage) >= maxMessages {
			clear(r.byMessage)
		}
		limiter = rate.NewLimiter(rate.Every(30*time.Minute), 10)
		r.byMessage[message] = limiter
	}
	return limiter.Allow()
}

// Handle implements slog.Handler.
func (l repeatLimiter) Handle(ctx context.Context, line slog.Record) error {
	hasError := false
	line.Attrs(func(a slog.Attr) bool {
		hasError = a.Key == "error"
		return !hasError
	})
	if line.Level >= slog.LevelWarn && hasError && !l.repeats.allow(line.Message) {
		line.Level = slog.LevelDebug
	}
	if !l.Enabled(ctx, line.Level) {
		return nil
	}
	return l.Handler.Handle(ctx, line)
}

// WithAttrs implements slog.Handler.
func (l repeatLimiter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return repeatLimiter{l.Handler.WithAttrs(attrs), l.repeats}
}
