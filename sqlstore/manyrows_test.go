package sqlstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"limpet/test/testbed/sim"
)

const scatteredKeys = 6000

func scatteredKey(i int) string { return fmt.Sprintf("k%05d", i) }

// scatteredStore returns a store without caches, whose keys were written in several random orders. Some revisions have
// many rows, some values are large, and some keys are deleted or have a lease. It also returns all rows.
func scatteredStore(t *testing.T, cfg Config, passes int) (*Store, []Row) {
	t.Helper()
	cfg.TailBytes, cfg.CacheBytes = -1, -1
	s, r := newStore(t, cfg), rand.New(rand.NewPCG(1, 41))

	var rows []Row
	w := s.Writer()
	for pass := range passes {
		for order := r.Perm(scatteredKeys); len(order) > 0; {
			n := min([]int{1, 1, 1, 1, 40}[r.IntN(5)], len(order))
			w.Begin(0)
			for _, i := range order[:n] {
				changeScatteredKey(w, r, scatteredKey(i), pass)
			}
			w.End()
			order = order[n:]
		}
		for _, c := range w.Publish(s.Applied() + 1) {
			rows = append(rows, c.Rows...)
		}
	}
	flush(t, s)
	return s, rows
}

func changeScatteredKey(w *Writer, r *rand.Rand, key string, pass int) {
	size := 200
	switch chance := r.IntN(1000); {
	case chance < 50 && pass > 0:
		w.Delete(key)
		return
	case chance == 999:
		size = 100 << 10
	}
	w.Put(key, fmt.Appendf(nil, "%*s %d", size, key, pass), r.Int64N(2))
}

// bytesReadBy returns how many bytes the process reads while fn runs.
func bytesReadBy(t *testing.T, fn func()) int {
	t.Helper()
	before := bytesRead(t)
	fn()
	return bytesRead(t) - before
}

func sameRows(a, b []*Row) bool {
	return slices.EqualFunc(a, b, func(a, b *Row) bool {
		if a == nil || b == nil {
			return a == b
		}
		return sameRow(*a, *b, false)
	})
}

// TestSpareMemorySavesReads lists scattered keys with and without spare memory.
func TestSpareMemorySavesReads(t *testing.T) {
	read := map[int64]int{}
	for _, spare := range []int64{-1, 32 << 20} {
		s, _ := scatteredStore(t, Config{SpareBytes: spare}, 3)
		free := s.spare.free.Load()
		var want, got []*Row
		for i := range scatteredKeys {
			if row, _ := s.View().Get(scatteredKey(i)); row != nil {
				want = append(want, row)
			}
		}

		var err error
		read[spare] = bytesReadBy(t, func() { _, err = s.View().Each("", "", RangeOptions{}, gather(&got)) })
		if err != nil || !sameRows(got, want) {
			t.Errorf("with %d spare bytes: got %d rows, %v; want the %d of Get", spare, len(got), err, len(want))
		}

		calls := 0
		_, err = s.View().Each("", "", RangeOptions{}, func(*Row) error {
			calls++
			if calls == 2*firstPieceRows {
				return errStop
			}
			return nil
		})
		if left := s.spare.free.Load(); !errors.Is(err, errStop) || left != free {
			t.Errorf("after a whole and an ended list: %d of %d spare bytes are free (%v)", left, free, err)
		}
	}
	if with, without := read[32<<20], read[-1]; with > without*9/10 {
		t.Errorf("read %d bytes with spare memory, and %d without", with, without)
	}
}

func TestOldKeysComeFromTheIndex(t *testing.T) {
	s, _ := scatteredStore(t, Config{}, 3)
	for _, rev := range []int64{s.Rev() / 4, s.Rev() / 2, s.Rev() - 10} {
		var got, want []*Row
		var gotErr, wantErr error
		v := View{s: s, rev: rev}
		some := bytesReadBy(t, func() {
			_, gotErr = v.Each("", "", RangeOptions{KeysOnly: true, NoLeases: true}, gather(&got))
		})
		all := bytesReadBy(t, func() { _, wantErr = v.Each("", "", RangeOptions{}, gather(&want)) })

		sameHead := func(a, b *Row) bool {
			return a.ID == b.ID && a.Key == b.Key && a.Create == b.Create && a.Version == b.Version
		}
		if err := errors.Join(gotErr, wantErr); err != nil || !slices.EqualFunc(got, want, sameHead) {
			t.Errorf("at revision %d: got %d rows, %v; want the heads of %d rows", rev, len(got), err, len(want))
		}
		if some > all/2 {
			t.Errorf("at revision %d: read %d bytes for the keys, and %d with their values", rev, some, all)
		}
	}
}

// TestOldKeysOfAnImport has a history in which the versions of a key do not count up by one.
func TestOldKeysOfAnImport(t *testing.T) {
	path := filepath.Join(sim.TempDir(t), "limpet.db")
	b, err := Build(path)
	if err != nil {
		t.Fatal(err)
	}
	rows := []Row{
		{ID: MakeID(2, 0), Key: "a", Create: 2, Version: 1}, {ID: MakeID(9, 0), Key: "a", Create: 2, Version: 5},
		{ID: MakeID(12, 0), Key: "a", Create: 11, Version: 6}, {ID: MakeID(13, 0), Key: "a", Create: 11, Version: 7},
	}
	for _, row := range rows {
		err = errors.Join(err, b.Add(&row, 0))
	}
	if err := errors.Join(err, b.Finish(13, -1), b.Publish()); err != nil {
		t.Fatal(err)
	}

	s := newStore(t, Config{Path: path})
	for _, want := range rows {
		got, err := View{s: s, rev: want.ID.Rev()}.Range("", "", RangeOptions{KeysOnly: true, NoLeases: true})
		if err != nil || !sameRow(*got.Rows[0], want, true) {
			t.Errorf("got %+v, %v; want %+v", got.Rows, err, want)
		}
	}
}

// TestCountsOfPages reads more lists at a time than restCounts has places, while keys are added.
func TestCountsOfPages(t *testing.T) {
	const limit = 700
	s, _ := scatteredStore(t, Config{}, 2)
	for _, lists := range []int{1, 2 * keptRests} {
		rests := make([]rest, lists)
		for i := range rests {
			rests[i] = rest{rev: s.Rev() - int64(i/2*20), end: []string{"", scatteredKey(5000)}[i%2]}
		}

		for page := range 8 {
			put(s, scatteredKey(4000)+fmt.Sprint(lists, page), "new")
			for i, r := range rests {
				v := View{s: s, rev: r.rev}
				want, _ := v.Range(r.from, r.end, RangeOptions{CountOnly: true})
				var rows []*Row
				o := RangeOptions{Limit: limit, KeysOnly: true, NoLeases: true}
				count, err := v.Each(r.from, r.end, o, gather(&rows))
				if err != nil || count != want.Count || len(rows) != min(count, limit) {
					t.Fatalf("%+v: got %d of %d rows, %v; want a count of %d", r, len(rows), count, err, want.Count)
				}
				if len(rows) > 0 {
					rests[i].from = rows[len(rows)-1].Key + "\x00"
				}
			}
		}
	}

	var first []*Row
	count, _ := s.View().Each("", "", RangeOptions{Limit: limit}, gather(&first))
	if got, _ := s.mem.restCounts().take(rest{s.Rev(), first[limit-1].Key + "\x00", ""}); got != count-limit {
		t.Errorf("the count that is kept for the second page: got %d, want %d", got, count-limit)
	}
}

// allHistory returns the rows of a span from a revision on.
func allHistory(t *testing.T, s *Store, span Span, from int64) (rows []*Row) {
	t.Helper()
	for next := MakeID(from, 0); next.Rev() <= s.Rev(); {
		commits, after, err := s.History(span, next, s.Rev())
		if err != nil || after <= next {
			t.Fatalf("History(%+v) from %d: got the next ID %d, %v", span, next, after, err)
		}
		for _, c := range commits {
			for i := range c.Rows {
				rows = append(rows, &c.Rows[i])
			}
		}
		next = after
	}
	return rows
}

func TestHistoryOfFewKeysReadsLittle(t *testing.T) {
	s, all := scatteredStore(t, Config{}, 6)
	compact(t, s, s.Rev()/10)
	waitCompacted(t, s)
	from := s.Floor() + 3

	var whole int
	for _, keys := range []int{scatteredKeys, 2000, 500, 20, 1, 0} {
		span := Span{Key: scatteredKey(0), End: scatteredKey(keys), Single: keys == 1}
		if keys == 0 {
			span = Span{Key: "other"}
		}
		var want, got []*Row
		for i := range all {
			if all[i].ID.Rev() >= from && span.Contains(all[i].Key) {
				want = append(want, &all[i])
			}
		}

		read := bytesReadBy(t, func() { got = allHistory(t, s, span, from) })
		if !sameRows(got, want) {
			t.Errorf("%d keys: got %d rows, want %d others", keys, len(got), len(want))
		}
		whole = max(whole, read)
		if keys <= 20 && read > whole/10 {
			t.Errorf("%d keys: read %d bytes, and %d for all keys", keys, read, whole)
		}
	}
}

func TestPreviousOfAgreesWithPrevious(t *testing.T) {
	s, all := scatteredStore(t, Config{}, 2)
	compact(t, s, s.Rev()*3/4)
	var changes, want []*Row
	for i := range all {
		previous, err := s.Previous(all[i].Key, all[i].ID.Rev())
		if err != nil {
			t.Fatal(err)
		}
		changes, want = append(changes, &all[i]), append(want, previous)
	}

	for _, maxBytes := range []int64{0, 10 << 10, 256 << 10} {
		var got []*Row
		for len(got) < len(changes) {
			some, err := s.PreviousOf(changes[len(got):], maxBytes)
			if err != nil || len(some) == 0 {
				t.Fatalf("with %d bytes: got %d rows, %v", maxBytes, len(some), err)
			}
			if bytes := sizeOfRows(some[:len(some)-1]); bytes > maxBytes {
				t.Fatalf("got %d bytes before the last row, want %d at most", bytes, maxBytes)
			}
			got = append(got, some...)
		}
		if !sameRows(got, want) {
			t.Errorf("with %d bytes: got other rows than Previous returns", maxBytes)
		}
	}
}

func sizeOfRows(rows []*Row) (bytes int64) {
	for _, row := range rows {
		if row != nil {
			bytes += row.size()
		}
	}
	return bytes
}

func TestPreloadFillsTheCache(t *testing.T) {
	s := newStore(t, Config{TailBytes: -1})
	var keys []string
	for i := range 100 {
		keys = append(keys, scatteredKey(i))
	}
	putTogether(s, keys, 1000)
	flush(t, s)

	s.View().Preload(append(keys, "missing"), 50_000)
	inMemory := 0
	for _, key := range keys {
		if row, ok := s.View().GetFromMemory(key); ok && string(row.Value) == fmt.Sprintf("%1000s", key) {
			inMemory++
		}
	}
	if inMemory < 40 || inMemory > 50 {
		t.Errorf("%d rows of 1000 bytes are in memory, want about 50 000 bytes", inMemory)
	}
}

// TestARepeatedListGetsIntoAFullCache has a cache that is full of other rows.
func TestARepeatedListGetsIntoAFullCache(t *testing.T) {
	s := newStore(t, Config{TailBytes: -1, CacheBytes: 4 << 20})
	fill(t, s, 30_000, 100)
	flush(t, s)
	list := func(from, end string) {
		if _, err := s.View().Each(from, end, RangeOptions{}, func(*Row) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}

	const middle = "/registry/things/0010000"
	list(middle, "")
	first := bytesReadBy(t, func() { list("", middle) })
	if second := bytesReadBy(t, func() { list("", middle) }); second > first/10 {
		t.Errorf("the first list has read %d bytes, and the second one %d", first, second)
	}
}

func TestLargeChangesMakeTheIndexDear(t *testing.T) {
	cost := searchCost{keys: 100_000, rows: 1_000_000}
	for size, want := range map[int64]bool{100: true, 30_000: false} {
		if got := cost.prefersIndex(&historyPart{rows: 2, bytes: 2 * size}, probeRows); got != want {
			t.Errorf("with changes of %d bytes: got %v, want %v", size, got, want)
		}
	}
}
