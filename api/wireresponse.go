package api

import (
	"runtime"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"limpet/api/wire"
	"limpet/internal/memory"
	"limpet/raftfsm/txn"
	"limpet/sqlstore"
)

// wireResponse is a response to a read in its protobuf encoding, in pieces. It is encoded while the rows are
// read, so no other copy of them is in memory.
type wireResponse struct {
	reservation *reservation
	pieces      mem.BufferSlice // complete ones
	current     []byte          // the bytes after pieces
	piece       *piece          // has the memory of current; nil while there is only one piece
	scratch     []byte          // for encoding one part
	later       *laterRows      // nil unless it is a largeRange
}

// pieceBytes is the size of a piece: two frames of HTTP/2.
const pieceBytes = 32 << 10

// piece is memory that counts as an answer until gRPC has sent it. If a connection breaks, grpc-go drops
// its pieces without Put. Then the garbage collector runs cleanup.
type piece struct {
	data    []byte
	hold    *memory.Hold
	cost    int64
	cleanup runtime.Cleanup
}

var piecePool = sync.Pool{New: func() any { return &piece{data: make([]byte, 0, pieceBytes)} }}

func newPiece(c *reservation) (*piece, error) {
	if err := c.reserve(pieceBytes); err != nil {
		return nil, err
	}
	return piecePool.Get().(*piece).charge(c.hold, pieceBytes), nil
}

// charge makes p release cost bytes when it is sent or dropped. They were reserved before.
func (p *piece) charge(hold *memory.Hold, cost int64) *piece {
	p.hold, p.cost = hold, cost
	p.cleanup = runtime.AddCleanup(p, hold.Release, cost)
	return p
}

// Get implements mem.BufferPool. gRPC never calls it.
func (p *piece) Get(n int) *[]byte { return mem.NopBufferPool{}.Get(n) }

// Put implements mem.BufferPool. gRPC calls it when it has sent the piece.
func (p *piece) Put(*[]byte) {
	p.cleanup.Stop()
	p.hold.Release(p.cost)
	p.hold = nil
	if cap(p.data) == pieceBytes {
		p.data = p.data[:0]
		piecePool.Put(p)
	}
}

// write appends b. After an error, the response is incomplete.
func (a *wireResponse) write(b []byte) error {
	for len(a.current)+len(b) > pieceBytes {
		n := pieceBytes - len(a.current)
		a.current = append(a.current, b[:n]...)
		b = b[n:]
		a.finishPiece()
		var err error
		if a.piece, err = newPiece(a.reservation); err != nil {
			return err
		}
		a.current = a.piece.data
	}
	a.current = append(a.current, b...)
	return nil
}

// Write implements io.Writer.
func (a *wireResponse) Write(b []byte) (int, error) { return len(b), a.write(b) }

// finishPiece moves current to pieces.
func (a *wireResponse) finishPiece() {
	if a.piece != nil {
		a.piece.data = a.current
		a.pieces = append(a.pieces, mem.NewBuffer(&a.piece.data, a.piece))
	} else if len(a.current) > 0 {
		a.pieces = append(a.pieces, mem.SliceBuffer(a.current))
	}
	a.current, a.piece = nil, nil
}

// finish returns the whole response. The caller must free it.
func (a *wireResponse) finish() mem.BufferSlice {
	a.finishPiece()
	all := a.pieces
	a.pieces = nil
	return all
}

// discard frees a response that is not sent.
func (a *wireResponse) discard() {
	a.finish().Free()
	if a.later != nil {
		a.later.free()
	}
}

func (a *wireResponse) len() int { return a.pieces.Len() + len(a.current) }

// appendMessage appends the fields of m. protobuf merges them with fields of the same message that were
// appended before.
func (a *wireResponse) appendMessage(m proto.Message) error {
	b, err := proto.MarshalOptions{}.MarshalAppend(a.scratch[:0], m)
	if err != nil {
		return err
	}
	a.scratch = b
	return a.write(b)
}

// headerRoom is more than the size of a response without its rows.
const headerRoom = 64

// appendRow appends a row to the kvs of a RangeResponse.
func (a *wireResponse) appendRow(row *sqlstore.Row) error {
	b := appendBeforeValue(a.scratch[:0], rangeKvs, row)
	before := len(b)
	b = appendAfterValue(b, row)
	a.scratch = b
	if a.current == nil { // often this is the only row
		a.current = make([]byte, 0, min(len(b)+len(row.Value)+headerRoom, pieceBytes))
	}
	for _, part := range [][]byte{b[:before], row.Value, b[before:]} {
		if err := a.write(part); err != nil {
			return err
		}
	}
	return nil
}

// appendRange appends the rows for r, and returns the response without them.
func (a *wireResponse) appendRange(view sqlstore.View, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	kept := int64(0)
	defer func() {
		if kept > 0 {
			a.reservation.hold.Release(kept)
		}
	}()
	return txn.Each(view, r, func(n int) error {
		err := a.reservation.reserve(int64(n))
		if err == nil {
			kept += int64(n)
		}
		return err
	}, a.appendRow)
}

// appendResponse moves inner to the end of a, as the response to a range in a transaction. inner can then take the next
// one. After an error, both are incomplete.
func (a *wireResponse) appendResponse(inner *wireResponse) error {
	size := inner.len()
	b := appendOpHead(a.scratch[:0], opRange, int64(size))
	a.scratch = b
	if err := a.write(b); err != nil {
		inner.finish().Free()
		return err
	}
	if len(inner.pieces) == 0 {
		err := a.write(inner.current)
		inner.current = inner.current[:0]
		return err
	}
	a.finishPiece()
	a.pieces = append(a.pieces, inner.finish()...)
	return nil
}

// unmarshalTo decodes the response, for callers within the process.
func (a *wireResponse) unmarshalTo(m proto.Message) error {
	all := a.finish()
	defer all.Free()
	return proto.Unmarshal(all.Materialize(), m)
}

// Codec returns gRPC's codec for protobuf, which also sends responses that are encoded already. A gRPC server
// needs it for Register.
func Codec() encoding.CodecV2 { return codec{encoding.GetCodecV2(grpcproto.Name)} }

type codec struct{ encoding.CodecV2 }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case *wireResponse:
		return v.finish(), nil
	case *wire.Encoded: // grpc-go sends it after SendMsg has returned
		return mem.BufferSlice{mem.Copy(*v, mem.DefaultBufferPool())}, nil
	case *heldMessage:
		return v.buffers(), nil
	}
	return c.CodecV2.Marshal(v)
}
