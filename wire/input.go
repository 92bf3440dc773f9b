package wire

import (
	"io"
	"time"
)

// The buffer for input doubles from minInput to maxInput whenever a read fills it.
const (
	minInput = 2 << 10
	maxInput = 32 << 10
)

// input buffers what a client sends. Before it reads more, it flushes the output. So the answers to all
// requests that came in one read leave in one write.
type input struct {
	line   io.Reader
	out    *output
	buf    []byte // from the last read
	used   int
	readAt time.Time
}

// Read implements io.Reader.
func (in *input) Read(p []byte) (int, error) {
	if in.used == len(in.buf) {
		in.out.flush()
		if size := cap(in.buf); len(in.buf) == size && size < maxInput {
			in.buf = make([]byte, max(2*size, minInput))
		}
		n, err := in.line.Read(in.buf[:cap(in.buf)])
		in.buf, in.used, in.readAt = in.buf[:n], 0, time.Now()
		if n == 0 {
			return 0, err
		}
	}
	n := copy(p, in.buf[in.used:])
	in.used += n
	return n, nil
}
