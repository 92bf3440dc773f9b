package backup

import (
	"context"
	"io"
	"net/http"

	"limpet/internal/wait"
)

// bucketTransport reports the bytes of requests and responses as the progress of their context.
type bucketTransport struct {
	inner http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t *bucketTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if r.ContentLength > 0 {
		r = r.Clone(ctx)
		r.Body = progressBody{r.Body, ctx}
	}
	resp, err := t.inner.RoundTrip(r)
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
