package gateway

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// TestJSONHasNoSpaces checks that JSON has no spaces between fields, both in a single answer and in a stream.
// protobuf adds them in about half of all builds.
func TestJSONHasNoSpaces(t *testing.T) {
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7, RaftTerm: 2}, Kvs: []*mvccpb.KeyValue{{Key: []byte("k"), Value: []byte("a, b")}}, Count: 1}
	const want = `{"header":{"revision":"7","raft_term":"2"},"kvs":[{"key":"aw==","value":"YSwgYg=="}],"count":"1"}`
	for _, row := range []struct {
		v    any
		want string
	}{{resp, want}, {map[string]any{"result": resp}, `{"result":` + want + "}\n"}} {
		if got, err := newJSON(1).Marshal(row.v); err != nil || string(got) != row.want {
			t.Errorf("got %s, %v; want %s", got, err, row.want)
		}
	}
}

func FuzzRemoveSpaces(f *testing.F) {
	f.Add(`{"a, ": "b\\", "c": ["\" ", 1, "\\\" x"]}`)
	f.Fuzz(func(t *testing.T, text string) {
		var want bytes.Buffer
		if strings.ContainsAny(text, "\t\r\n") || json.Compact(&want, []byte(text)) != nil {
			return
		}
		if got := removeSpaces([]byte(text)); string(got) != want.String() {
			t.Errorf("got %s, want %s", got, &want)
		}
	})
}

func FuzzRangeJSON(f *testing.F) {
	f.Add([]byte("key"), []byte("\xff\xfe?>"), int64(2), int64(1<<40), int64(-7), true)
	f.Add([]byte{}, []byte{}, int64(0), int64(0), int64(0), false)
	f.Fuzz(func(t *testing.T, key, value []byte, create, mod, lease int64, more bool) {
		kv := &mvccpb.KeyValue{
			Key: key, Value: value, CreateRevision: create, ModRevision: mod, Version: create + 1, Lease: lease,
		}
		resp := &pb.RangeResponse{
			Header: &pb.ResponseHeader{Revision: mod}, Kvs: []*mvccpb.KeyValue{kv, {Value: value}},
			More: more, Count: mod,
		}

		m := newJSON(1)
		want, wantErr := m.HTTPBodyMarshaler.Marshal(resp)
		got, err := m.Marshal(resp)
		if err != nil || wantErr != nil || !bytes.Equal(got, removeSpaces(want)) {
			t.Errorf("got %s, %v; want %s, %v", got, err, want, wantErr)
		}
	})
}
