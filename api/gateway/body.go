package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// jsonPerByte bounds the JSON of a message: bytes are written in base64, whose
// letters may each be escaped with six more.
const jsonPerByte = 8

// maxStreamJSON limits each message in the request of a stream, since its buffer stays as long as the stream. It is
// enough to watch keys of 12 KB.
const maxStreamJSON = 32 << 10

// jsonMarshaler reads and writes messages as etcd does, and limits what it reads: gRPC's own limit is only
// checked when a message is complete.
type jsonMarshaler struct {
	runtime.HTTPBodyMarshaler
	maxBytes int // of JSON for one message
}

func newJSON(maxBytes int) *jsonMarshaler {
	return &jsonMarshaler{
		// As etcd: names from the .proto files, no zero values.
		HTTPBodyMarshaler: runtime.HTTPBodyMarshaler{Marshaler: &runtime.JSONPb{
			MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
			UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
		}},
		maxBytes: maxBytes * jsonPerByte,
	}
}

// Marshal implements runtime.Marshaler. protobuf adds spaces to its JSON in some builds of a program and not
// in others. They are removed here, so that scripts can search the text.
func (m *jsonMarshaler) Marshal(v any) ([]byte, error) {
	if list, ok := v.(*pb.RangeResponse); ok && list.Header != nil && len(list.Kvs) > 0 {
		return m.marshalRange(list)
	}

	data, err := m.HTTPBodyMarshaler.Marshal(v)
	if err != nil {
		return nil, err
	}
	data = removeSpaces(data)
	switch v.(type) {
	case map[string]any, map[string]proto.Message: // a result or the error of a stream
		data = append(data, '\n')
	}
	return data, nil
}

// removeSpaces removes the spaces between the tokens of valid JSON, in place. json.Compact also validates, and would
// take as long as the encoding.
func removeSpaces(data []byte) []byte {
	n, inString, isEscaped := 0, false, false
	for _, c := range data {
		switch {
		case isEscaped:
			isEscaped = false
		case c == '\\':
			isEscaped = true
		case c == '"':
			inString = !inString
		case c == ' ' && !inString:
			continue
		}
		data[n] = c
		n++
	}
	return data[:n]
}

// Delimiter implements runtime.Delimited. It is empty, because Marshal ends each message of a stream with a newline. A
// separate newline after more than 2 KiB would be an HTTP chunk of its own, and some clients decode each chunk as JSON.
func (m *jsonMarshaler) Delimiter() []byte { return nil }

// NewDecoder implements runtime.Marshaler.
func (m *jsonMarshaler) NewDecoder(r io.Reader) runtime.Decoder {
	in := &limitedReader{r: r, max: m.maxBytes}
	b, _ := r.(*requestBody)
	isStream := b != nil && b.isStream
	if isStream {
		in.max = min(in.max, maxStreamJSON)
	}
	d := m.HTTPBodyMarshaler.NewDecoder(in)
	return runtime.DecoderFunc(func(v any) error {
		in.used = 0
		err := d.Decode(v)
		if isStream && err != nil && !errors.Is(err, io.EOF) {
			// Earlier requests of the stream go on, as in etcd. Only reading notices that the client leaves.
			_, _ = io.Copy(io.Discard, r)
		}
		return err
	})
}

var errTrailingData = errors.New("the request has extra data after its JSON value")

// limitedReader reads up to max bytes of each message.
type limitedReader struct {
	r         io.Reader
	used, max int
}

// Read implements io.Reader.
func (r *limitedReader) Read(p []byte) (int, error) {
	if r.used >= r.max {
		return 0, fmt.Errorf("the request is larger than %d bytes of JSON; send less at a time", r.max)
	}
	n, err := r.r.Read(p[:min(len(p), r.max-r.used)])
	r.used += n
	return n, err
}

// requestBody reads the body of a request, and cancels the request if the body is not valid HTTP to its end.
// grpc-gateway, and so etcd, would carry out the message that came before.
type requestBody struct {
	io.ReadCloser
	cancel    context.CancelFunc
	isStream  bool   // more messages may follow the first
	remaining int    // bytes that may still come, unless isStream
	onEnd     func() // called when all has been read; may be nil
}

// Read implements io.Reader.
func (b *requestBody) Read(p []byte) (int, error) {
	if !b.isStream {
		if b.remaining <= 0 {
			b.cancel()
			return 0, errTrailingData
		}
		p = p[:min(len(p), b.remaining)]
	}
	n, err := b.ReadCloser.Read(p)
	b.remaining -= n
	switch {
	case errors.Is(err, io.EOF):
		if b.onEnd != nil {
			b.onEnd()
		}
	case err != nil:
		b.cancel()
	}
	return n, err
}
