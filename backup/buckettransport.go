package backup

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"

	"limpet/internal/wait"
)

// largeUpload is the size from which the content of an upload costs more than a new connection.
const largeUpload = 8 << 10

// bucketTransport reports the bytes of requests and responses as the progress of their context.
type bucketTransport struct {
	inner http.RoundTripper
	// asksFirst is set while large uploads fail. They then send their content only if the store accepts the header.
	asksFirst atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (t *bucketTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if r.ContentLength > 0 {
		r = r.Clone(ctx)
		r.Body = progressBody{r.Body, ctx}
	}
	isLarge := r.ContentLength >= largeUpload
	if isLarge && t.asksFirst.Load() {
		r.Header.Set("Expect", "100-continue")
	}
	resp, err := t.inner.RoundTrip(r)
	if isLarge {
		t.asksFirst.Store(err != nil || resp.StatusCode >= 400 && resp.StatusCode != http.StatusExpectationFailed)
	}
	if err != nil {
		return nil, err
	}
	wait.Progress(ctx)
	resp.Body = progressBody{resp.Body, ctx}
	return resp, nil
}

type progressBody struct {
	io.ReadCloser
	ctx context.Context // of the request
}

// Read implements io.Reader.
func (b progressBody) Read(p []byte) (int, error) {
	defer wait.Progress(b.ctx)
	return b.ReadCloser.Read(p)
}
