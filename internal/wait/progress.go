package wait

import (
	"context"
	"time"
)

// progressKey is the key of a context's func(), which notes progress.
type progressKey struct{}

// WhileProgress is like context.WithTimeout, but the time begins again at each call of Progress. So the limit holds
// for work of any size.
func WhileProgress(outer context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(outer)
	timer := time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	ctx = context.WithValue(ctx, progressKey{}, func() {
		timer.Reset(limit)
		Progress(outer)
	})
	return progressContext{ctx}, func() {
		cancel(nil)
		timer.Stop()
	}
}

// Progress notes that the work of ctx has advanced, for all calls of WhileProgress from which ctx derives.
func Progress(ctx context.Context) {
	if note, ok := ctx.Value(progressKey{}).(func()); ok {
		note()
	}
}

// progressContext returns the error of a timeout when its limit is over.
type progressContext struct{ context.Context }

// Err implements context.Context.
func (c progressContext) Err() error {
	if context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}
