package place

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"limpet/internal/wait"
)

const (
	// firstBusyPause doubles up to maxBusyPause. A pause shows no progress, so it must be shorter than the timeouts.
	firstBusyPause = 100 * time.Millisecond
	maxBusyPause   = 5 * time.Second
	// busyNoticeEvery is the shortest time between two notices that the store is busy.
	busyNoticeEvery = 30 * time.Second
)

// busyKey is the key of the func(string) that WaitWhileBusy puts into a context.
type busyKey struct{}

// WaitWhileBusy returns a context in which reads wait for a store that answers 503 or 429, such as S3's SlowDown. They
// give up when the store has given no other answer for --s3-timeout. notify gets a line for the operator now and then.
// If notify is nil, reads do not wait.
func WaitWhileBusy(ctx context.Context, notify func(line string)) context.Context {
	return context.WithValue(ctx, busyKey{}, notify)
}

// busyTransport repeats reads for WaitWhileBusy. Concurrent requests share the time limit and the notices.
type busyTransport struct {
	inner http.RoundTripper
	limit time.Duration

	mu         sync.Mutex // guards the fields below; held during a notice, which keeps two apart
	busySince  time.Time  // zero if the last answer was another one
	notifiedAt time.Time
}

// RoundTrip implements http.RoundTripper.
func (t *busyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	notify, _ := ctx.Value(busyKey{}).(func(string))
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	if notify == nil || !isRead {
		return t.inner.RoundTrip(r)
	}

	for pause := firstBusyPause; ; pause = min(2*pause, maxBusyPause) {
		resp, err := t.inner.RoundTrip(r)
		if err != nil || !t.shouldWait(resp, notify) {
			return resp, err
		}
		_ = resp.Body.Close() // it was only read

		// The random part keeps concurrent requests from returning together.
		if !wait.Sleep(ctx.Done(), min(pause/2+rand.N(pause/2), t.limit/2)) {
			return nil, ctx.Err()
		}
	}
}

// shouldWait reports whether the store is busy, and has been so for less than the limit.
func (t *busyTransport) shouldWait(resp *http.Response, notify func(string)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if resp.StatusCode != http.StatusServiceUnavailable && resp.StatusCode != http.StatusTooManyRequests {
		t.busySince = time.Time{}
		return false
	}

	if t.busySince.IsZero() {
		t.busySince = time.Now()
	}
	left := t.limit - time.Since(t.busySince)
	if left <= 0 {
		return false
	}

	if time.Since(t.notifiedAt) >= busyNoticeEvery {
		t.notifiedAt = time.Now()
		notify(fmt.Sprintf("the object store is busy (%d %s); waiting up to %v for it (--s3-timeout)",
			resp.StatusCode, http.StatusText(resp.StatusCode), left.Round(time.Second)))
	}
	return true
}
