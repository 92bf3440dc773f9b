package gateway

import (
	"encoding/base64"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// These functions write the keys of a list as protojson does, but without its reflection and its copies.
// FuzzRangeJSON compares the two.

// keyValueJSONBytes is about the size of a KeyValue as JSON, without its key and value.
const keyValueJSONBytes = 100

// marshalRange returns a response that has a header and at least one key as JSON without spaces.
func (m *jsonMarshaler) marshalRange(r *pb.RangeResponse) ([]byte, error) {
	head, err := m.Marshal(&pb.RangeResponse{Header: r.Header})
	if err != nil {
		return nil, err
	}

	b := make([]byte, 0, len(head)+base64.StdEncoding.EncodedLen(proto.Size(r))+len(r.Kvs)*keyValueJSONBytes)
	b = append(append(b, head[:len(head)-len("}")]...), `,"kvs":[`...)
	for _, kv := range r.Kvs {
		b = append(appendKeyValue(b, kv), ',')
	}
	b[len(b)-1] = ']'

	if r.More {
		b = append(appendName(b, "more"), "true"...)
	}
	return append(appendNumber(b, "count", r.Count), '}'), nil
}

func appendKeyValue(b []byte, kv *mvccpb.KeyValue) []byte {
	b = appendBytes(append(b, '{'), "key", kv.Key)
	b = appendNumber(b, "create_revision", kv.CreateRevision)
	b = appendNumber(b, "mod_revision", kv.ModRevision)
	b = appendNumber(b, "version", kv.Version)
	b = appendBytes(b, "value", kv.Value)
	return append(appendNumber(b, "lease", kv.Lease), '}')
}

// appendName begins a field of the object at the end of b.
func appendName(b []byte, name string) []byte {
	if b[len(b)-1] != '{' {
		b = append(b, ',')
	}
	return append(append(append(b, '"'), name...), `":`...)
}

// appendNumber appends a field unless it is zero. Numbers of 64 bits are strings.
func appendNumber(b []byte, name string, n int64) []byte {
	if n == 0 {
		return b
	}
	return append(strconv.AppendInt(append(appendName(b, name), '"'), n, 10), '"')
}

// appendBytes appends a field unless it is empty.
func appendBytes(b []byte, name string, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return append(base64.StdEncoding.AppendEncode(append(appendName(b, name), '"'), value), '"')
}
