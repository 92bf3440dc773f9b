package httpmemory

import (
	"fmt"
	"io"
	"net/http"
	"time"
)

// LimitBody returns a body for r that reads more than freeBytes only when there is memory for all of it. length is
// -1 if it is not known. Apply has done this for r.Body.
func LimitBody(r *http.Request, inner io.ReadCloser, length int64) io.ReadCloser {
	c := connOf(r)
	if c == nil || length == 0 {
		return inner
	}
	limit := max(c.limits.LeastBody, c.request.Pool.Largest()/bodyWeight)
	if length < 0 {
		length = limit
	}
	return &body{ReadCloser: inner, conn: c, length: length, limit: limit}
}

type body struct {
	io.ReadCloser
	conn          *conn
	length, limit int64
	read          int64
	reserved      bool
	stepBegan     time.Time // when the client began with the present stepBytes
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	c := b.conn
	if c.stays.Load() || c.state.Load() != handling {
		return b.ReadCloser.Read(p)
	}
	if b.read > b.limit {
		return 0, fmt.Errorf("the request is larger than the %d bytes that this member has memory for", b.limit)
	}
	if b.read > freeBytes && !b.reserved {
		if err := await(c.ctx, c.request, bodyWeight*b.length); err != nil {
			return 0, err
		}
		b.reserved, b.stepBegan = true, time.Time{}
	}
	if b.stepBegan.IsZero() {
		b.stepBegan = time.Now()
	}
	c.readSince.Store(b.stepBegan.UnixNano())
	n, err := b.ReadCloser.Read(p[:min(len(p), stepBytes)])
	c.readSince.Store(0)
	if (b.read+int64(n))/stepBytes > b.read/stepBytes {
		b.stepBegan = time.Time{}
	}
	b.read += int64(n)
	return n, err
}
