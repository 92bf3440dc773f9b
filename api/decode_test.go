package api

import (
	"bytes"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// largeWrites returns a put, and a transaction as Kubernetes sends it, with a value of 4 KiB.
func largeWrites(t testing.TB) (put, txn []byte) {
	key := []byte("/registry/pods/default/a")
	r := &pb.PutRequest{Key: key, Value: bytes.Repeat([]byte("v"), 4<<10), Lease: 7}
	put, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	txn, err = proto.Marshal(&pb.TxnRequest{
		Compare: createdAt(key, 0),
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Value: r.Value, Lease: r.Lease})},
		Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: key})},
	})
	if err != nil {
		t.Fatal(err)
	}
	return put, txn
}

func TestLargeValuesAreNotCopied(t *testing.T) {
	encodedPut, encodedTxn := largeWrites(t)
	put, txn := new(pb.PutRequest), new(pb.TxnRequest)
	if !decodePut(encodedPut, put) || !decodeTxn(encodedTxn, txn) {
		t.Fatal("the requests were not decoded")
	}
	clear(encodedPut)
	clear(encodedTxn)
	if put.Value[0] != 0 || txn.Success[0].GetRequestPut().Value[0] != 0 {
		t.Error("a value was copied, want the memory of its request")
	}
}

// FuzzDecoders puts any bytes around a large write, changes one byte, and compares with proto.Unmarshal.
func FuzzDecoders(f *testing.F) {
	put, txn := largeWrites(f)
	f.Add([]byte{}, []byte{}, uint8(0), byte(0))
	f.Add([]byte("\x12\x01a"), []byte("\x12\x00"), uint8(0), byte(0))
	f.Add([]byte("\x12\x02\x12\x00"), []byte("\x12"), uint8(40), byte(1))
	f.Fuzz(func(t *testing.T, before, after []byte, at uint8, flip byte) {
		for _, write := range [][]byte{put, txn} {
			request := slices.Concat(before, write, after)
			request[at] ^= flip
			check := func(ok bool, got, want proto.Message) {
				err := proto.Unmarshal(request, want)
				if ok != (err == nil) || ok && !proto.Equal(got, want) {
					t.Errorf("got %v and %.200v, want error %v and %.200v", ok, got, err, want)
				}
			}
			gotPut, gotTxn := new(pb.PutRequest), new(pb.TxnRequest)
			check(decodePut(request, gotPut), gotPut, new(pb.PutRequest))
			check(decodeTxn(request, gotTxn), gotTxn, new(pb.TxnRequest))
		}
	})
}
