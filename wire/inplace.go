package wire

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"
)

// InPlace handles a unary call on the goroutine that reads its connection, without interceptors. It must not
// block, and must not keep request. If it returns false, the registered handler gets the call.
//
// If it returns true, it must call one of Reply, ReplyEncoded, Fail and Go, once: now, or later from any
// goroutine. A later answer needs Flush. It must also limit how many calls wait for later answers, since a
// client can cancel these and start others. Answers to canceled calls are dropped.
type InPlace func(call *Call, request []byte) bool

// Context returns a context with the client and the metadata of the call. It never ends.
func (c *Call) Context() context.Context { return c.head.ctx }

// Memo returns a place for a value that follows from Context. Later calls with the same headers on the same
// connection may get the same place. Use it only while the InPlace handler runs.
func (c *Call) Memo() *any { return &c.head.memo }

// Reply answers the call with m, which must not change afterwards.
func (c *Call) Reply(m proto.Message) {
	if proto.Size(m) < maxDataOutput {
		b := getBuffer()
		defer putBuffer(b)
		var err error
		if *b, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(*b, m); err == nil && c.tryReply(*b) {
			return
		}
	}
	c.Go(func(context.Context) (any, error) { return m, nil })
}

// ReplyEncoded answers the call with an encoded message. It does not keep the bytes.
func (c *Call) ReplyEncoded(message []byte) {
	if !c.tryReply(message) {
		own := Encoded(slices.Clone(message))
		c.Go(func(context.Context) (any, error) { return &own, nil })
	}
}

// tryReply appends a whole answer. It returns false if that would have to wait for the client.
func (c *Call) tryReply(message []byte) bool {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.closed {
		return true
	}
	if !c.conn.flow.fitsLocked(c, prefixBytes+len(message)) {
		return false
	}
	prefix := messagePrefix(len(message), false)
	c.headersLocked(nil)
	c.dataLocked(prefix[:], message)
	c.endLocked(nil)
	return true
}

// Fail answers the call with an error.
func (c *Call) Fail(err error) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.finishLocked(err, nil)
}

// Go answers the call with the result of fn, which runs on a goroutine and may block. Its context ends with
// the call. If the call has ended already, Go returns false and does not run fn.
func (c *Call) Go(fn func(context.Context) (any, error)) bool {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.closed {
		return false
	}
	c.startLocked(func(s *stream) error { return s.sendResult(fn(s.ctx)) })
	return true
}

// Flush sends the answers of the call's connection. With several calls, answer all of them first: those of one
// connection then share a write.
func (c *Call) Flush() { c.conn.out.flush() }
