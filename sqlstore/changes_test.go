package sqlstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"limpet/test/testbed/sim"
)

// changeLines returns a line for each change that Changes returns.
func changeLines(t testing.TB, s *Store, c ChangesOptions) (lines []string, more bool) {
	t.Helper()
	more, err := s.View().Changes(c, func(c *Change) error {
		lines = append(lines, fmt.Sprintf("%d.%d %s v%d t%d %d<%d lease %d %s", c.ID.Rev(), c.ID.Sub(), c.Key, c.Version, c.Time, c.Size, c.PreviousSize, c.Lease, c.Value))
		return nil
	})
	if err != nil {
		t.Fatalf("Changes(%+v): %v", c, err)
	}
	return lines, more
}

func wantLines(t testing.TB, what string, got, want []string) {
	t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("%s:\ngot\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// commitAt publishes one command that was proposed at a time.
func commitAt(s *Store, unixMilli int64, changes func(w *Writer)) {
	w := s.Writer()
	w.Begin(unixMilli)
	changes(w)
	w.End()
	w.Publish(s.Applied() + 1)
}

// TestChanges checks the history of a key that is put, deleted and put again, with a compaction in
// between, from memory and from disk.
func TestChanges(t *testing.T) {
	s := newStore(t, Config{TailBytes: -1})
	commitAt(s, 10, func(w *Writer) { w.Put("a", []byte("1"), 0) })                              // 2
	commitAt(s, 20, func(w *Writer) { w.Put("a", []byte("four"), 7); w.Put("b", nil, 0) })       // 3
	commitAt(s, 0, func(w *Writer) { w.Delete("a") })                                            // 4
	commitAt(s, 5, func(w *Writer) { w.Put("a", []byte("again"), 0); w.Put("c", []byte{0}, 0) }) // 5
	a := Span{Key: "a", Single: true}
	whole := []string{"2.0 a v1 t10 1<-1 lease 0 1", "3.0 a v2 t20 4<1 lease 7 four", "4.0 a v0 t0 0<4 lease 0 ", "5.0 a v1 t5 5<-1 lease 0 again"}
	check := func(when string) {
		got, more := changeLines(t, s, ChangesOptions{Span: a, Limit: 9, Values: true})
		wantLines(t, when, got, whole)
		if more {
			t.Errorf("%s: more than all", when)
		}
		got, more = changeLines(t, s, ChangesOptions{Span: a, Limit: 2, Values: true})
		wantLines(t, when+", the last two", got, whole[2:])
		if !more {
			t.Errorf("%s: two of four are said to be all", when)
		}
		got, _ = changeLines(t, s, ChangesOptions{Span: a, Limit: 2, Oldest: true, Values: true, After: MakeID(2, 0)})
		wantLines(t, when+", two after the first", got, whole[1:3])
		got, _ = changeLines(t, s, ChangesOptions{Span: a, Limit: 9, From: 4, Values: true})
		wantLines(t, when+", from 4", got, whole[2:])
		got, _ = changeLines(t, s, ChangesOptions{Span: Span{Key: "a", End: "c"}, Limit: 2})
		wantLines(t, when+", a range", got, []string{"4.0 a v0 t0 0<4 lease 0 ", "5.0 a v1 t5 5<-1 lease 0 "})
		got, _ = changeLines(t, s, ChangesOptions{Span: Span{Key: "d"}, Limit: 2})
		wantLines(t, when+", nothing", got, nil)
	}
	check("in memory")
	flush(t, s)
	check("on disk")

	// The floor is raised and the rows still exist; Changes must leave them out.
	onDiskWriter(t, s, func() {
		w := s.Writer()
		w.Begin(0)
		if err := w.Compact(3); err != nil {
			t.Error(err)
		}
		w.End()
		w.Publish(s.Applied() + 1)
		got, _ := changeLines(t, s, ChangesOptions{Span: a, Limit: 9, Values: true})
		whole[1] = strings.Replace(whole[1], "4<1", "4<-1", 1)
		wantLines(t, "agreed on", got, whole[1:])
	})
	waitCompacted(t, s)
	got, _ := changeLines(t, s, ChangesOptions{Span: a, Limit: 9, Values: true})
	wantLines(t, "removed", got, whole[1:])
	compact(t, s, 5)
	waitCompacted(t, s)
	got, _ = changeLines(t, s, ChangesOptions{Span: a, Limit: 9, Values: true})
	wantLines(t, "compacted to the end", got, whole[3:])
}

// TestChangesOvertaken checks that Changes returns ErrCompacted if a compaction deletes a row
// first.
func TestChangesOvertaken(t *testing.T) {
	s := newStore(t, Config{TailBytes: -1})
	const changes = 2 * firstPieceRows
	for i := range changes {
		put(s, "a", fmt.Sprint(i))
	}
	flush(t, s)
	n := 0
	_, err := s.View().Changes(ChangesOptions{Span: Span{Key: "a", Single: true}, Limit: changes}, func(*Change) error {
		if n++; n == 1 {
			compact(t, s, s.Rev())
			waitCompacted(t, s)
		}
		return nil
	})
	if !errors.Is(err, ErrCompacted) {
		t.Errorf("after %d changes: got %v, want %v", n, err, ErrCompacted)
	}
}

func TestRecentChangesNeedNoWalk(t *testing.T) {
	s := newStore(t, Config{})
	fill(t, s, 5000, 1)
	from := put(s, "/registry/things/0000007", "1")
	put(s, "/other", "2")
	put(s, "/registry/things/0000003", "3")
	put(s, "/registry/things/0000007", "4")

	span := Span{Key: "/registry/"}
	if keys, ok := s.mem.recentKeys(span, idRange{MakeID(from, 0), MakeID(s.Rev()+1, 0)}); len(keys) != 2 || !ok {
		t.Errorf("got the keys %q, %v; want two", keys, ok)
	}
	for limit, want := range map[int]string{1: "4", 2: "34", 10: "134"} {
		got := ""
		more, err := s.View().Changes(ChangesOptions{Span: span, From: from, Limit: limit, Values: true},
			func(c *Change) error {
				got += string(c.Value)
				return nil
			})
		if got != want || more != (limit < 3) || err != nil {
			t.Errorf("with the limit %d: got %s, more %v, %v; want %s", limit, got, more, err, want)
		}
	}
}

func TestChangesBesideACompactionOfOtherRows(t *testing.T) {
	const changes = 2 * firstPieceRows
	s := newStore(t, Config{TailBytes: -1})
	put(s, "other", "old")
	floor := put(s, "other", "new")
	for i := range changes {
		put(s, "a", fmt.Sprint(i))
	}
	flush(t, s)

	n := 0
	o := ChangesOptions{Span: Span{Key: "a", Single: true}, Limit: changes, Values: true}
	_, err := s.View().Changes(o, func(*Change) error {
		if n == 0 {
			compact(t, s, floor)
		}
		n++
		return nil
	})
	if err != nil || n != changes {
		t.Errorf("got %d changes, %v; want %d", n, err, changes)
	}
}

// TestChangesAndTimesAgainstModel compares Changes and AsOf with a plain list, for a store with
// clocks that jump, flushes, compactions and restarts.
func TestChangesAndTimesAgainstModel(t *testing.T) {
	for seed := range uint64(2) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		cfg := Config{Path: sim.TempDir(t) + "/limpet.db", TailBytes: 2000, FlushAge: never}
		s := newStore(t, cfg)
		var all []Change
		floor := int64(-1)
		for i := range 500 {
			ms := rnd.Int64N(50) * rnd.Int64N(2) // half of the times are unknown
			if i%100 > 10 {
				ms = int64(i + 100)
			}
			commitAt(s, ms, func(w *Writer) {
				for _, key := range rnd.Perm(6)[:1+rnd.IntN(3)] {
					name, rev := fmt.Sprint("k", key), w.Base()+1
					if rnd.IntN(4) == 0 && w.Delete(name) {
						all = append(all, Change{Row: Row{ID: MakeID(rev, w.Changes()-1), Key: name}, Time: ms})
					} else {
						w.Put(name, make([]byte, rnd.IntN(30)), 0)
						all = append(all, Change{Row: Row{ID: MakeID(rev, w.Changes()-1), Key: name, Version: 1}, Time: ms})
					}
				}
			})
			switch rnd.IntN(100) {
			case 0, 1, 2:
				flush(t, s)
			case 3:
				floor = max(floor, s.Rev()-rnd.Int64N(300))
				if floor > s.Floor() {
					compact(t, s, floor)
				}
			case 4:
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				s = newStore(t, cfg)
			}
			if i%50 == 0 {
				checkChangesAndTimes(t, s, all, floor, rnd.Int64N(int64(i+200)))
			}
		}
	}
}

func checkChangesAndTimes(t *testing.T, s *Store, all []Change, floor, ms int64) {
	t.Helper()
	want, oldest := Moment{}, Moment{}
	byKey := map[string][]Change{}
	for _, c := range all {
		if rev := c.ID.Rev(); rev >= floor {
			if c.Time > 0 && c.Time <= ms {
				want = Moment{rev, c.Time}
			}
			if oldest.Rev == 0 {
				oldest = Moment{rev, c.Time}
			}
		}
		kept := byKey[c.Key]
		if n := len(kept); n > 0 && c.ID.Rev() <= floor && kept[n-1].ID.Rev() < floor {
			kept = nil
		}
		byKey[c.Key] = append(kept, c)
	}
	got, ok, err := s.View().AsOf(ms)
	if err != nil || got != want || ok != (want.Rev != 0) {
		t.Fatalf("AsOf(%d) at floor %d: got %+v, %v, %v, want %+v", ms, floor, got, ok, err, want)
	}
	if got, err := s.FirstChange(max(floor, 0)); err != nil || got != oldest {
		t.Fatalf("From(%d): got %+v, %v, want %+v", floor, got, err, oldest)
	}
	var whole []ID
	for key, kept := range byKey {
		if kept[0].Tombstone() && kept[0].ID.Rev() < floor {
			kept = kept[1:]
		}
		type line struct {
			id    ID
			time  int64
			tombs bool
		}
		var want, got []line
		for _, c := range kept {
			want = append(want, line{c.ID, c.Time, c.Tombstone()})
			whole = append(whole, c.ID)
		}
		more, err := s.View().Changes(ChangesOptions{Span: Span{Key: key, Single: true}, Limit: 1 << 20}, func(c *Change) error {
			got = append(got, line{c.ID, c.Time, c.Tombstone()})
			return nil
		})
		if err != nil || more || !reflect.DeepEqual(got, want) {
			t.Fatalf("history of %s at floor %d: got %v, %v, %v\nwant %v", key, floor, got, more, err, want)
		}
	}
	slices.Sort(whole)
	for limit := 1; limit < 20; limit += 3 {
		for _, oldest := range []bool{false, true} {
			want := whole[max(0, len(whole)-limit):]
			if oldest {
				want = whole[:min(limit, len(whole))]
			}
			var got []ID
			more, err := s.View().Changes(ChangesOptions{Span: Span{Key: "k"}, Limit: limit, Oldest: oldest}, func(c *Change) error {
				got = append(got, c.ID)
				return nil
			})
			if err != nil || more != (len(whole) > limit) || !slices.Equal(got, want) {
				t.Fatalf("%d of all, oldest %v, at floor %d: got %v, %v, %v\nwant %v", limit, oldest, floor, got, more, err, want)
			}
		}
	}
}

// TestTimesAreBounded checks that compacted revisions take no memory in the index of times.
func TestTimesAreBounded(t *testing.T) {
	s := newStore(t, Config{})
	for i := range 10 * blockRevs {
		put(s, "a", fmt.Sprint(i))
	}
	compact(t, s, s.Rev())
	waitCompacted(t, s)
	if n := len(s.mem.index.times.blocks); n != 1 {
		t.Errorf("%d blocks are left of 10, want 1", n)
	}
}

// TestChangesAndTimesAfterAdoption checks that a store with an adopted database returns the same as
// the store that the image came from, also for later changes.
func TestChangesAndTimesAfterAdoption(t *testing.T) {
	leader, follower := newStore(t, Config{Owner: 1}), newStore(t, Config{Owner: 2})
	for i := range int64(600) {
		commitAt(leader, 1000+i, func(w *Writer) { w.Put("a", nil, 0) })
	}
	adopt(t, follower, leader)
	for _, s := range []*Store{leader, follower} {
		commitAt(s, 5000, func(w *Writer) { w.Put("a", []byte("new"), 0) })
	}
	for _, ms := range []int64{999, 1000, 1300, 1599, 4999, 5000} {
		want, wantOK, err := leader.View().AsOf(ms)
		if err != nil || wantOK != (ms >= 1000) {
			t.Fatalf("AsOf(%d): got %+v, %v, %v", ms, want, wantOK, err)
		}
		if got, ok, err := follower.View().AsOf(ms); err != nil || got != want || ok != wantOK {
			t.Errorf("AsOf(%d) after the adoption: got %+v, %v, %v, want %+v", ms, got, ok, err, want)
		}
	}
	whole := ChangesOptions{Span: Span{Key: "a", Single: true}, Limit: 1000, Values: true}
	want, _ := changeLines(t, leader, whole)
	got, _ := changeLines(t, follower, whole)
	wantLines(t, "after the adoption", got, want)
}

// TestAsOfAfterARestore checks a store whose revisions have no time, as after a restore: for every
// time since it was opened, AsOf returns the revision that it was opened with.
func TestAsOfAfterARestore(t *testing.T) {
	s := newStore(t, Config{Path: filepath.Join(sim.TempDir(t), "limpet.db"), TailBytes: -1})
	put(s, "k", "old")
	flush(t, s)
	if err := s.Writer().Bump(100); err != nil {
		t.Fatal(err)
	}
	s.Writer().MarkCompacted()
	s.Writer().Publish(s.Applied() + 1)
	before := time.Now().UnixMilli() - 1
	s = restart(t, s, true)
	rev, opened := s.Rev(), time.Now().UnixMilli()
	later := opened + 1000
	commitAt(s, later, func(w *Writer) { w.Put("k", []byte("new"), 0) })
	for ms, want := range map[int64]Moment{before: {}, opened: {Rev: rev}, later - 1: {Rev: rev}, later: {Rev: rev + 1, Time: later}} {
		if got, ok, err := s.View().AsOf(ms); err != nil || got != want || ok != (want.Rev != 0) {
			t.Errorf("AsOf(%d): got %+v, %v, %v, want %+v", ms-opened, got, ok, err, want)
		}
	}
}

// TestAsOfSkipsWritesWithoutClock has a board write "1970" after each hundred revisions.
func TestAsOfSkipsWritesWithoutClock(t *testing.T) {
	s := newStore(t, Config{})
	const start = 1_800_000_000_000
	var moments []Moment
	for i := range int64(3 * blockRevs) {
		commitAt(s, start+1000*i, func(w *Writer) { w.Put("a", nil, 0) })
		moments = append(moments, Moment{s.Rev(), start + 1000*i})
		if i%100 == 99 {
			commitAt(s, 5000, func(w *Writer) { w.Put("a", nil, 0) })
			flush(t, s)
		}
	}
	compact(t, s, 50)
	for _, want := range moments {
		got, ok, err := s.View().AsOf(want.Time + 1)
		if err != nil || ok != (want.Rev >= 50) || ok && got != want {
			t.Fatalf("got %+v, %v, %v, want %+v unless that is compacted", got, ok, err, want)
		}
	}
}
