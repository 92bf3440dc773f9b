package api

import (
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"limpet/raftfsm/txn"
	"limpet/sqlstore"
)

const (
	// firstRowsBytes is how many bytes of a range are encoded before it is sent. A page of Kubernetes, with 500
	// objects, mostly fits. Further rows are read twice: for the size of the message, and while it is sent.
	firstRowsBytes = 2 << 20
	// maxFirstBytes limits how far that grows while memory is plentiful.
	maxFirstBytes = 128 << 20
	// laterRowsBytes is reserved for the rows that the store reads ahead, and for their encoding.
	laterRowsBytes = 2 << 20
	// holdTimeout limits how long such a response keeps compactions from removing its rows. If they are removed
	// before they are sent, the call fails.
	holdTimeout = time.Minute
)

// laterRows are the rows of a response that are encoded while it is sent.
type laterRows struct {
	request *pb.RangeRequest // for exactly these rows
	size    int64            // of their encoding
	view    sqlstore.View
	release func() // for view
	memory  *piece
}

// appendFirstRows is like appendRange for a range in the order of its keys. It leaves the rows after
// firstRowsBytes to a.later: more if memory is scarce, and fewer if it is plentiful.
func (a *wireResponse) appendFirstRows(view sqlstore.View, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	var later *laterRows
	encoded := int64(0)
	pool := a.reservation.hold.Pool
	firstBytes := min(firstRowsBytes, pool.Largest()/4)
	allowed := firstBytes
	resp, err := txn.Each(view, r, nil, func(row *sqlstore.Row) error {
		size := fieldSize(rowSize(row))
		if later == nil && encoded >= allowed && encoded < maxFirstBytes && pool.IsPlenty() {
			allowed = encoded + pieceBytes // other lists may be growing, too
		}
		if encoded < allowed {
			encoded += int64(size)
			return a.appendRow(row)
		}
		if later == nil {
			later = &laterRows{request: proto.CloneOf(r)}
			later.request.Key, later.request.Limit = row.KeyBytes(), 0
		}
		later.request.Limit++
		later.size += int64(size)
		return nil
	})
	if err != nil || later == nil {
		return resp, err
	}
	needed := min(later.size, 2*firstBytes, laterRowsBytes)
	if err := a.reservation.reserve(needed); err != nil {
		return nil, err
	}
	later.memory = new(piece).charge(a.reservation.hold, needed)
	later.view, later.release = view.Hold(holdTimeout)
	rev := view.Rev()
	if r.Revision > 0 {
		rev = r.Revision
	}
	if _, err := later.view.Past(rev); err != nil { // a compaction came before the hold
		later.free()
		return nil, txn.ErrCompacted
	}
	a.later = later
	return resp, nil
}

func (l *laterRows) free() {
	l.release()
	l.memory.Put(nil)
}

// largeRange is a response with later rows. It implements wire.Streamed.
type largeRange struct{ *wireResponse }

// Size implements wire.Streamed.
func (r largeRange) Size() int64 { return int64(r.len()) + r.later.size }

// Encode implements wire.Streamed.
func (r largeRange) Encode(w io.Writer) (err error) {
	defer r.later.free()
	for _, p := range r.finish() {
		if err == nil {
			_, err = w.Write(p.ReadOnlyData())
		}
		p.Free()
	}
	if err != nil {
		return err
	}
	var b []byte
	_, err = txn.Each(r.later.view, r.later.request, nil, func(row *sqlstore.Row) (err error) {
		if b = appendRow(b, rangeKvs, row); len(b) >= pieceBytes {
			_, err = w.Write(b)
			b = b[:0]
		}
		return err
	})
	if err == nil {
		_, err = w.Write(b)
	}
	return wireError(err)
}
