package sqlstore

import (
	"errors"
	"math/rand/v2"
	"testing"
)

// partsOf returns the hashes of all parts of s at rev. The parts end at the revisions in cuts;
// without cuts, where s ends them.
func partsOf(t *testing.T, s *Store, rev int64, cuts []int64) (parts []PartHash) {
	t.Helper()
	v, err := s.At(rev)
	if err != nil {
		t.Fatal(err)
	}
	for from, i := int64(0), 0; from <= rev; i++ {
		through := int64(0)
		if cuts != nil {
			through = cuts[i]
		}
		p, err := v.HashPart(t.Context(), from, through)
		if err != nil || p.Through < from || through != 0 && p.Through != through {
			t.Fatalf("HashPart(%d, %d) at %d: through %d, %v", from, through, rev, p.Through, err)
		}
		parts = append(parts, p)
		from = p.Through + 1
	}
	return parts
}

// TestPartsAreTheSame checks that the hashes do not depend on whether rows are in memory or on
// disk, compacted or not, and that they change with the value, the lease or the existence of any
// key.
func TestPartsAreTheSame(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	a, b := newStore(t, Config{Owner: 1}), newStore(t, Config{Owner: 2, TailBytes: -1})
	for index := uint64(1); index <= 300; index++ {
		batch := randomBatch(r, index, a.Rev())
		replay(a, batch)
		replay(b, batch)
		if r.IntN(40) > 0 {
			continue
		}
		flush(t, b)
		if r.IntN(2) == 0 {
			waitCompacted(t, b)
		}
		rev := a.Rev() - r.Int64N(min(a.Rev()-max(a.Floor(), 0)+1, 5))
		cuts := []int64{rev}
		if rev > 2 {
			cuts = []int64{r.Int64N(rev - 1), rev - 1, rev}
		}
		for i, p := range partsOf(t, a, rev, cuts) {
			if other := partsOf(t, b, rev, cuts)[i]; p != other {
				t.Fatalf("at %d, part %d of %v: %x, and %x", rev, i, cuts, p.Sum, other.Sum)
			}
		}
	}
	sum := func(s *Store) PartHash { return partsOf(t, s, s.Rev(), []int64{s.Rev()})[0] }
	for _, change := range []func(w *Writer, more int64){
		func(w *Writer, more int64) { w.Put("same", []byte{byte(more)}, 0) },
		func(w *Writer, more int64) { w.Put("same", nil, more) },
		func(w *Writer, more int64) { w.Put("same"+string(rune('a'+more)), nil, 0) },
	} {
		for more, s := range []*Store{a, b} {
			w := s.Writer()
			w.Begin(0)
			change(w, int64(more))
			w.End()
			w.Publish(s.Applied() + 1)
		}
		if sum(a) == sum(b) {
			t.Error("different data have the same sum")
		}
	}
}

// TestPartReadsTheDisk checks that a change in a file without checksums changes the hash of the part that has it,
// and no other, even if the row was read before.
func TestPartReadsTheDisk(t *testing.T) {
	s := newStore(t, Config{Owner: 1, TailBytes: -1})
	setChecksums(t, s, false)
	for _, key := range []string{"a", "b", "c"} {
		put(s, key, "v")
	}
	compact(t, s, s.Rev()) // else the store would know that a row is missing
	waitCompacted(t, s)
	rev := s.Rev()
	cuts := []int64{rev - 2, rev - 1, rev}
	before := partsOf(t, s, rev, cuts)
	if _, err := s.View().Get("b"); err != nil {
		t.Fatal(err)
	}
	damage := func(sql string) {
		onDiskWriter(t, s, func() {
			if err := s.diskWriter.conn.exec(sql); err != nil {
				t.Error(err)
			}
		})
	}
	for _, sql := range []string{"UPDATE revisions SET value = x'00' WHERE key = x'62'", "DELETE FROM revisions WHERE key = x'62'"} {
		damage(sql)
		after := partsOf(t, s, rev, cuts)
		if after[0] != before[0] || after[1] == before[1] || after[2] != before[2] {
			t.Errorf("%s: the parts were %x and are %x, want the second to differ", sql, before, after)
		}
		before[1] = after[1]
	}
	damage("UPDATE revisions SET lease = 'x' WHERE key = x'63'")
	if _, err := s.View().HashPart(t.Context(), 0, 0); !errors.Is(err, ErrUnreadable) {
		t.Errorf("a row of the wrong type: %v, want ErrUnreadable", err)
	}
}
