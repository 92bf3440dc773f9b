package api

import (
	"bytes"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"limpet/raftfsm/txn"
	"limpet/sqlstore"
	"limpet/test/testbed/sim"
)

// writeLargeValues writes 60 keys of 100 KiB in one revision, and returns it.
func writeLargeValues(store *sqlstore.Store) int64 {
	w := store.Writer()
	w.Begin(0)
	for i := range 60 {
		w.Put(fmt.Sprintf("k%02d", i), bytes.Repeat([]byte{byte(store.Rev())}, 100<<10), 0)
	}
	defer w.Publish(store.Applied() + 1)
	return w.End()
}

// TestLargeRange checks that a range that is larger than the memory for answers is sent whole, although its
// rows are replaced and compacted meanwhile. Memory and rows must be released, also if the client has gone.
func TestLargeRange(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := sqlstore.Open(sqlstore.Config{Path: filepath.Join(sim.TempDir(t), "db")})
	must(err)
	defer func() { must(store.Close()) }()
	s := New(Config{AnswerBytes: 5 << 20})
	rev := writeLargeValues(store)
	for _, c := range []struct {
		limit     int64
		old, gone bool
	}{{}, {limit: 40, old: true}, {gone: true}} {
		r := &pb.RangeRequest{Key: []byte("k01"), RangeEnd: []byte{0}, Limit: c.limit}
		if c.old {
			r.Revision = rev
			writeLargeValues(store)
		}
		want, err := txn.Range(store.View(), r)
		must(err)
		answer := largeRange{&wireResponse{reservation: s.newReservation(t.Context())}}
		rest, err := answer.appendFirstRows(store.View(), r)
		must(err)
		must(answer.appendMessage(rest))
		size := answer.Size()

		rev = writeLargeValues(store)
		must(store.Writer().Compact(rev))
		store.Writer().Publish(store.Applied() + 1)
		must(store.WaitDurable(t.Context(), store.Applied()))

		if c.gone {
			reader, writer := io.Pipe()
			must(reader.Close())
			if answer.Encode(writer) == nil {
				t.Error("got no error from a closed connection")
			}
		} else {
			sent, got := new(bytes.Buffer), new(pb.RangeResponse)
			must(answer.Encode(sent))
			must(proto.Unmarshal(sent.Bytes(), got))
			if int64(sent.Len()) != size || !proto.Equal(got, want) {
				t.Errorf("%+v: got %d keys in %d bytes, want the same %d keys as before in %d bytes", c, len(got.Kvs), sent.Len(), len(want.Kvs), size)
			}
		}
		if _, err := answer.later.view.Get("k00"); s.held() != 0 || !sqlstore.IsCompacted(err) {
			t.Errorf("%+v: afterwards %d bytes are in use, and the view returns %v; want 0 and ErrCompacted",
				c, s.held(), err)
		}
	}
}

// TestListsShareThePlentifulMemory begins lists while the clients of earlier ones do not read.
func TestListsShareThePlentifulMemory(t *testing.T) {
	store, err := sqlstore.Open(sqlstore.Config{Path: filepath.Join(sim.TempDir(t), "db")})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	writeLargeValues(store)

	s := New(Config{AnswerBytes: 40 << 20})
	var isStreamed []bool
	for range 3 {
		a := &wireResponse{reservation: s.newReservation(t.Context())}
		defer a.discard()
		all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte{0}}
		if _, err := a.appendFirstRows(store.View(), all); err != nil {
			t.Fatal(err)
		}
		isStreamed = append(isStreamed, a.later != nil)
	}
	if want := []bool{false, true, true}; !slices.Equal(isStreamed, want) {
		t.Errorf("which lists of 6 MB are read twice: got %v, want %v", isStreamed, want)
	}
}
