package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"limpet/wire"
)

// These functions decode writes as proto.Unmarshal does, but do not copy a value that is most of its request.
// A smaller value is copied, since it would keep the whole request in memory. FuzzDecoders compares them.

// Numbers of fields in etcd's rpc.proto.
const (
	putValue   = 2
	txnSuccess = 2
)

var merge = proto.UnmarshalOptions{Merge: true}

// cutLargeField returns the bytes of a field that takes most of a message, and the fields around it. field is nil
// if there is none, or if the message is too small to have memory of its own.
func cutLargeField(message []byte, number protowire.Number) (before, field, after []byte) {
	for rest := message; len(rest) >= wire.OwnRequestBytes; {
		got, kind, n := protowire.ConsumeField(rest)
		if n < 0 {
			break
		}
		if got == number && kind == protowire.BytesType && n >= len(message)-len(message)/8 {
			_, _, tag := protowire.ConsumeTag(rest)
			field, _ = protowire.ConsumeBytes(rest[tag:])
			return message[:len(message)-len(rest)], field[:len(field):len(field)], rest[n:]
		}
		rest = rest[n:]
	}
	return nil, nil, nil
}

// decodePut decodes request into r, which is empty. It returns false if request is malformed.
func decodePut(request []byte, r *pb.PutRequest) bool {
	before, value, after := cutLargeField(request, putValue)
	if value == nil {
		return merge.Unmarshal(request, r) == nil
	}
	err := merge.Unmarshal(before, r)
	r.Value = value
	return err == nil && merge.Unmarshal(after, r) == nil
}

// decodeTxn is like decodePut. Kubernetes has its object in a put that is made if the comparison succeeds.
func decodeTxn(request []byte, r *pb.TxnRequest) bool {
	before, op, after := cutLargeField(request, txnSuccess)
	beforePut, encodedPut, afterPut := cutLargeField(op, opPut)
	if encodedPut == nil || len(beforePut)+len(afterPut) > 0 {
		return merge.Unmarshal(request, r) == nil
	}
	put := new(pb.PutRequest)
	if merge.Unmarshal(before, r) != nil || !decodePut(encodedPut, put) {
		return false
	}
	r.Success = append(r.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	return merge.Unmarshal(after, r) == nil
}
