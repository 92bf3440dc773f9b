package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"limpet/sqlstore"
)

func eventIDs(events []Event) (ids []sqlstore.ID) {
	for _, e := range events {
		ids = append(ids, e.Row.ID)
	}
	return ids
}

// TestPieces checks that the pieces of all responses have each event once, that each piece is small, and that it is
// the same when it is read again. The revisions have from one to thousands of rows, in memory and on the disk.
func TestPieces(t *testing.T) {
	for seed, tail := range []int64{-1, 1 << 20, 64 << 20} {
		random, store := rand.New(rand.NewPCG(uint64(seed), 1)), openStore(t, tail)
		h := NewHub(store)
		s := h.NewStream()
		defer s.Close()
		request := Request{ID: 1, Span: sqlstore.Span{Key: "k1", End: "k8"}, Start: 2, PrevKV: true, Pieces: true}
		if err := s.Watch(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		var want, got []sqlstore.ID
		for i := range 12 {
			var kvs []string
			rows := []int{1, 30, 3000}[random.IntN(3)]
			for k := range rows {
				kvs = append(kvs, fmt.Sprint("k", k), strings.Repeat("v", random.IntN(1<<20/rows)))
				if request.Span.Contains(kvs[2*k]) {
					want = append(want, sqlstore.MakeID(store.Rev()+1, k))
				}
			}
			h.Notify(publish(store, kvs...))
			if i%2 == 1 {
				if err := store.WaitDurable(t.Context(), store.Applied()); err != nil {
					t.Fatal(err)
				}
			}
			if i%4 == 3 {
				got = append(got, readInPieces(t, s)...)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("tail of %d bytes: got %d events, want these %d, in order", tail, len(got), len(want))
		}
	}
}

// readInPieces returns the events that can be sent at once.
func readInPieces(t *testing.T, s *Stream) (all []sqlstore.ID) {
	t.Helper()
	var covered int64 // the Rev of the last response with events
	for {
		r, err := s.Next(endedContext(), nil)
		if err != nil {
			return all
		}
		if len(r.Events) > 0 && len(all) > 0 && all[len(all)-1].Rev() == r.Events[0].Row.ID.Rev() {
			t.Errorf("revision %d is in two responses", r.Events[0].Row.ID.Rev())
		}
		if len(r.Events) > 0 {
			if first := r.Events[0].Row.ID.Rev(); first <= covered {
				t.Errorf("got revision %d after a response at revision %d", first, covered)
			}
			covered = r.Rev
		}
		for len(r.Events) > 0 {
			piece, bytes := eventIDs(r.Events), 0
			for _, e := range r.Events[:len(piece)-1] {
				bytes += rowBytes(e.Row) + rowBytes(e.Prev)
			}
			err := s.Read(t.Context(), &r, piece[0])
			if again := eventIDs(r.Events); err != nil || bytes > pullBytes || !slices.Equal(again, piece) {
				t.Fatalf("%d events, over %d bytes; read again: %d, %v", len(piece), bytes, len(again), err)
			}
			all, r.Events = append(all, piece...), nil
			if r.More != 0 {
				if err := s.Read(t.Context(), &r, r.More); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// TestPermits checks that only a few streams hold large events, that the others lose nothing by waiting, and that
// small events in memory need no permit.
func TestPermits(t *testing.T) {
	store := openStore(t, 64<<20)
	h := NewHub(store)
	watch := func(key string) *Stream {
		s := h.NewStream()
		t.Cleanup(s.Close)
		r := Request{Span: sqlstore.Span{Key: key, Single: true}, PrevKV: true, Pieces: true}
		if err := s.Watch(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		drain(t, s)
		return s
	}
	h.Notify(publish(store, "small", "before"))
	first, second, third, small := watch("large"), watch("large"), watch("large"), watch("small")
	h.Notify(publish(store, "large", strings.Repeat("v", freeBytes), "small", "v"))
	events := func(s *Stream) int {
		r, _ := s.Next(endedContext(), nil)
		return len(r.Events)
	}
	got := []int{events(first), events(second), events(third), events(small)}
	first.Release()
	got = append(got, events(third))
	if want := []int{1, 1, 0, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("got %v events, want %v", got, want)
	}
}

// TestEventsCompactedBeforeTheyAreReadAgain checks that the watcher then ends as after any compaction.
func TestEventsCompactedBeforeTheyAreReadAgain(t *testing.T) {
	src := newFakeSource()
	h := NewHub(src)
	s := h.NewStream()
	defer s.Close()
	if err := s.Watch(t.Context(), Request{Pieces: true}); err != nil {
		t.Fatal(err)
	}
	h.Notify([]*sqlstore.Commit{src.commit("a", "1"), src.commit("a", "2")})
	r := drain(t, s)[1]
	src.floor, src.firstRecent = 3, 4
	err := s.Read(t.Context(), &r, r.Events[0].Row.ID)
	if !errors.Is(err, sqlstore.ErrCompacted) {
		t.Fatalf("Read: got %v, want ErrCompacted", err)
	}
	s.Fail(r.ID, err)
	if got := drain(t, s); len(got) != 1 || !got[0].Canceled || got[0].Floor != 3 {
		t.Errorf("got %+v, want the end of the watcher, with floor 3", got)
	}
}

// TestCatchingUpNeedsNoPieces has revisions that are smaller than a piece, and together much larger.
func TestCatchingUpNeedsNoPieces(t *testing.T) {
	const revisions, rows = 40, 100
	store := openStore(t, -1)
	for range revisions {
		var kvs []string
		for k := range rows {
			kvs = append(kvs, fmt.Sprint("k", k), strings.Repeat("v", 300))
		}
		publish(store, kvs...)
	}
	if err := store.WaitDurable(t.Context(), store.Applied()); err != nil {
		t.Fatal(err)
	}

	s := NewHub(store).NewStream()
	defer s.Close()
	if err := s.Watch(t.Context(), Request{Start: 2, PrevKV: true, Pieces: true}); err != nil {
		t.Fatal(err)
	}
	events := 0
	for _, r := range drain(t, s) {
		events += len(r.Events)
		if r.More != 0 || len(r.Events)%rows != 0 {
			t.Errorf("a response has %d events, and more from %d on", len(r.Events), r.More)
		}
		for _, e := range r.Events {
			if e.Row.Version > 1 && (e.Prev.Key != e.Row.Key || e.Prev.Version != e.Row.Version-1) {
				t.Fatalf("got %+v before %+v", e.Prev, e.Row)
			}
		}
	}
	if events != revisions*rows {
		t.Errorf("got %d events, want %d", events, revisions*rows)
	}
}
