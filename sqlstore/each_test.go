package sqlstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

// gather returns a function that appends its argument to rows.
func gather(rows *[]*Row) func(*Row) error {
	return func(r *Row) error { *rows = append(*rows, r); return nil }
}

// TestEachReturnsWhatRangeDoes checks that Each and Values return what Range returns, whatever the
// size of the values. Most ranges here have more values than are read ahead.
func TestEachReturnsWhatRangeDoes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 13))
	s := newStore(t, Config{TailBytes: 1 << 20, CacheBytes: 2 << 20})
	for i := range 400 {
		put(s, fmt.Sprintf("k%03d", r.IntN(300)), string(make([]byte, r.IntN(2)*r.IntN(60<<10)+i)))
	}
	flush(t, s)
	put(s, "k100", "not flushed")
	for i := range 60 {
		v, err := s.At(s.Rev() - r.Int64N(100))
		if err != nil {
			t.Fatal(err)
		}
		o := RangeOptions{Limit: r.IntN(2) * r.IntN(300), KeysOnly: i%7 == 0, CountOnly: i%11 == 0, NoCount: i%3 == 0}
		from := fmt.Sprintf("k%03d", r.IntN(100))
		want, err := v.Range(from, "k290", o)
		if err != nil {
			t.Fatal(err)
		}
		var got, again []*Row
		count, err := v.Each(from, "k290", o, gather(&got))
		if err != nil || count != want.Count {
			t.Errorf("Each(%q, %+v) at %d: count %d, %v; want %d", from, o, v.Rev(), count, err, want.Count)
		}
		if err := v.Values(got, gather(&again)); err != nil {
			t.Errorf("Values of %d rows: %v", len(got), err)
		}
		equal := func(a, b *Row) bool { return sameRow(*a, *b, o.KeysOnly) }
		if !slices.EqualFunc(got, want.Rows, equal) || !slices.EqualFunc(again, want.Rows, equal) {
			t.Errorf("Each(%q, %+v) at %d: %d rows, Values %d; want the %d of Range", from, o, v.Rev(), len(got), len(again), len(want.Rows))
		}
	}
}

func TestEachHoldsLittle(t *testing.T) {
	const rows, size = 24, 1 << 20
	s := newStore(t, Config{TailBytes: -1, CacheBytes: -1})
	fill(t, s, rows, size)
	flush(t, s)
	inUse := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before, most := inUse(), uint64(0)
	if _, err := s.View().Each("", "", RangeOptions{}, func(*Row) error { most = max(most, inUse()); return nil }); err != nil {
		t.Fatal(err)
	}
	if bound := before + 8*size; most > bound {
		t.Errorf("memory in use while %d rows of %d bytes are read: got %d, want at most %d", rows, size, most, bound)
	}
}

func TestEachEnds(t *testing.T) {
	s := newStore(t, Config{TailBytes: -1})
	fill(t, s, 10, 10)
	flush(t, s)
	enough, calls := errors.New("enough"), 0
	_, err := s.View().Each("", "", RangeOptions{}, func(*Row) error { calls++; return enough })
	if !errors.Is(err, enough) || calls != 1 {
		t.Errorf("Each with a function that fails: %v after %d calls, want its error after 1", err, calls)
	}
	old := s.View()
	put(s, "/registry/things/0000001", "new")
	compact(t, s, s.Rev())
	if _, err := old.Each("", "", RangeOptions{}, func(*Row) error { t.Error("a row of a compacted view"); return nil }); !errors.Is(err, ErrCompacted) {
		t.Errorf("Each of a compacted view: got %v, want ErrCompacted", err)
	}
}
