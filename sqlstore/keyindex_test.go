package sqlstore

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"limpet/test/testbed/testtime"
)

// indexModel has all versions of each key.
type indexModel map[string][]version

// compact returns the IDs that it has removed, in ascending order.
func (m indexModel) compact(floor int64) (removed []ID) {
	for key, versions := range m {
		for len(versions) > 0 && versions[0].id.Rev() < floor {
			isReplaced := len(versions) > 1 && versions[1].id.Rev() <= floor
			if !isReplaced && versions[0].version != 0 {
				break
			}
			removed, versions = append(removed, versions[0].id), versions[1:]
		}
		m[key] = versions
	}
	maps.DeleteFunc(m, func(_ string, versions []version) bool { return len(versions) == 0 })
	slices.Sort(removed)
	return removed
}

func (m indexModel) check(t *testing.T, x *keyIndex, rev int64) {
	t.Helper()
	var keys []string
	live, leased := 0, make(map[int64][]string)
	x.ascend("", func(key []byte, e *entry) bool {
		keys = append(keys, string(key))
		versions := m[string(key)]
		var ids []signedID
		var shown version
		for _, v := range versions {
			ids = append(ids, v.signedID())
			if v.id.Rev() <= rev {
				shown = v
			}
		}
		if got := slices.Collect(e.ids.all()); !slices.Equal(got, ids) || e.head != versions[len(ids)-1] {
			t.Fatalf("key %.40q: got %v and %+v, want %+v", key, got, e.head, versions)
		}
		if got, ok := e.at(rev); got.id != shown.id || ok != (shown.version != 0) {
			t.Fatalf("key %.40q at %d: got %+v, %v, want %+v", key, rev, got, ok, shown)
		}
		if e.head.version != 0 {
			live++
			leased[e.head.lease] = append(leased[e.head.lease], string(key))
		}
		return true
	})
	if !slices.Equal(keys, slices.Sorted(maps.Keys(m))) || live != x.liveKeys {
		t.Fatalf("got %d keys, %d live, want %d, %d", len(keys), x.liveKeys, len(m), live)
	}
	for _, lease := range testLeases {
		var got []string
		x.ascendLease(lease, "", func(key []byte) bool {
			got = append(got, string(key))
			return true
		})
		if !slices.Equal(got, leased[lease]) {
			t.Fatalf("lease %d: got %d keys, want %d others", lease, len(got), len(leased[lease]))
		}
	}
}

var testLeases = []int64{1, 2, -1, 1 << 62}

func compactIndex(x *keyIndex, floor int64) (removed []ID) {
	var mu sync.RWMutex
	for end := ID(0); end != endOfIDs; {
		var rows []ID
		rows, end = x.lowestCompacted(&mu, floor, 0)
		x.prune(&mu, floor, end)
		removed = append(removed, rows...)
	}
	x.dropBelow(floor)
	return removed
}

func TestALargeCompactionFindsItsRowsInTheirOrder(t *testing.T) {
	const keys, rows = 700, 3 * minPlannedRows
	x := newKeyIndex()
	var ids []ID
	for rev := int64(1); rev <= rows; rev++ {
		key := fmt.Sprint(rev % keys)
		ids = append(ids, MakeID(rev, 0))
		x.add(x.get(key), key, version{id: MakeID(rev, 0), create: 1, version: rev})
	}
	if got := compactIndex(x, rows); !slices.Equal(got, ids[:rows-keys]) {
		t.Errorf("got %d rows, want the lowest %d in ascending order", len(got), rows-keys)
	}
}

func TestIndexAgreesWithModel(t *testing.T) {
	for _, first := range []int64{Initial, lowRevMask - 9000, 2*MaxRevision - 1e6} {
		r, x, m := rand.New(rand.NewPCG(uint64(first), 1)), newKeyIndex(), indexModel{}
		id, floor := MakeID(first, 0), first
		for step := 1; step <= 40_000; step++ {
			id++
			if r.IntN(3) > 0 {
				id = MakeID(id.Rev()+1, r.IntN(2)*r.IntN(1<<r.IntN(subBits)))
			}
			key := []string{"hot", fmt.Sprint("k", r.IntN(3000)), strings.Repeat("l", 700*r.IntN(9))}[r.IntN(3)]
			v := version{id: id}
			if r.IntN(3) > 0 {
				v.create, v.version = id.Rev()-r.Int64N(2)*r.Int64N(id.Rev()), 1+r.Int64N(2)*r.Int64N(1e6)
				v.lease = r.Int64N(2) * testLeases[r.IntN(len(testLeases))]
			}
			x.add(x.get(key), key, v)
			m[key] = append(m[key], v)
			if step%10_000 == 0 {
				m.check(t, x, floor+r.Int64N(id.Rev()-floor))
				floor = id.Rev() - r.Int64N(500)
				if got, want := compactIndex(x, floor), m.compact(floor); !slices.Equal(got, want) {
					t.Fatalf("compaction to %d: got %d rows, want %d others", floor, len(got), len(want))
				}
				m.check(t, x, floor)
			}
		}
	}
}

// keyShapes return the i-th key, of 48 bytes unless it is long.
var keyShapes = map[string]func(i int) string{
	"pods": func(i int) string { return fmt.Sprintf("/registry/pods/namespace-%03d/application-%07d", i/1000, i) },
	"random": func(i int) string {
		key := make([]byte, 48)
		r := rand.NewPCG(uint64(i), 7)
		for j := range key {
			key[j] = byte(r.Uint64())
		}
		return string(key)
	},
	"long": func(i int) string { return fmt.Sprintf("%0300d%0200d", i, 0) },
}

func shuffledKeys(shape string, n int) []string {
	keys := make([]string, n)
	for i, j := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
		keys[i] = keyShapes[shape](j)
	}
	return keys
}

func putAll(x *keyIndex, keys []string, lease int64) {
	for _, key := range keys {
		rev := x.ids.count + 1e6
		x.add(x.get(key), key, version{id: MakeID(rev, 0), create: rev, version: 1, lease: lease})
	}
}

func deleteAll(x *keyIndex, sorted []string) {
	for i, key := range sorted {
		x.add(x.get(key), key, version{id: MakeID(1e8, i)})
	}
}

func heapStats() (stats runtime.MemStats) {
	runtime.GC()
	runtime.GC() // pools are emptied in two steps
	runtime.ReadMemStats(&stats)
	return stats
}

// Other members, and the next start, may get the same keys in another order.
func TestKeyBytesHoldInAnyOrder(t *testing.T) {
	testtime.Long(t)
	const n = 50_000
	for shape, maxPerKey := range map[string]int64{"pods": 20, "random": 70, "long": 330} {
		shuffled := shuffledKeys(shape, n)
		ascending := slices.Sorted(slices.Values(shuffled))
		descending := slices.Clone(ascending)
		slices.Reverse(descending)
		var reported, used []int64
		for _, keys := range [][]string{shuffled, ascending, descending} {
			before, x := heapStats(), newKeyIndex()
			putAll(x, keys, 0)
			used = append(used, int64(heapStats().HeapAlloc-before.HeapAlloc))
			bytes := x.bytes()
			reported = append(reported, bytes)
			deleteAll(x, ascending)
			if added := (x.bytes() - bytes) / n; added > DeletionBytes+bytes/n/20 {
				t.Errorf("%s: a deletion adds %d bytes, want at most %d", shape, added, DeletionBytes)
			}
			compactIndex(x, 1e8+1)
			if x.bytes() > 1000 {
				t.Errorf("%s: %d bytes are left without keys", shape, x.bytes())
			}
		}
		if slices.Max(used) > slices.Min(reported)*102/100 || slices.Max(reported) > maxPerKey*n {
			t.Errorf("%s: %d keys take %v bytes, and the index reports %v", shape, n, used, reported)
		}
	}
}

func BenchmarkIndex(b *testing.B) {
	for _, n := range []int{1000, 1_000_000} {
		for _, shape := range []string{"pods", "random"} {
			keys, x := shuffledKeys(shape, n), newKeyIndex()
			b.Run(fmt.Sprint("insert/", shape, "/", n), func(b *testing.B) {
				x = newKeyIndex()
				before := heapStats()
				for b.Loop() {
					x = newKeyIndex()
					putAll(x, keys, 0)
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/op")
				b.ReportMetric(float64(x.bytes())/float64(n), "reported-B/key")
				b.ReportMetric(float64(heapStats().HeapInuse-before.HeapInuse)/float64(n), "heap-B/key")
			})
			b.Run(fmt.Sprint("get/", shape, "/", n), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					x.get(keys[i%n])
				}
			})
			b.Run(fmt.Sprint("update/", shape, "/", n), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					if i%(10*n) == 0 {
						compactIndex(x, x.ids.count+1e6)
					}
					putAll(x, keys[i%n:][:1], 0)
				}
			})
		}
	}
}

// Long keys take little room in the index if they have the same prefix, but all of it in rows.
func TestLongKeysAreReadInPieces(t *testing.T) {
	s := newStore(t, Config{})
	prefix := strings.Repeat("k", 20_000)
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(600) {
		put(s, fmt.Sprint(prefix, i%300), "v")
	}
	var piece Range
	_, more, keyBytes := s.View().rangeChunk("", "", RangeOptions{KeysOnly: true}, &piece, nil)
	if !more || keyBytes > readAheadBytes+2*len(prefix) {
		t.Errorf("a piece has %d bytes of keys, want about %d", keyBytes, readAheadBytes)
	}
	n := 0
	_, err := s.View().Each("", "", RangeOptions{}, func(*Row) error {
		n++
		return nil
	})
	if err != nil || n != 300 {
		t.Errorf("got %d rows, %v, want 300", n, err)
	}
	rev := int64(Initial)
	for want := range s.diskWriter.storedRows(s.Rev() - 1) {
		rev++
		if ver, _ := (View{s: s, rev: rev}).lookup(want.key); want.id != MakeID(rev, 0) || ver.id != want.id {
			t.Fatalf("the row of revision %d: got ID %d, and a key with ID %d", rev, want.id, ver.id)
		}
	}
	if rev != s.Rev()-1 {
		t.Errorf("the stored rows end at revision %d, want %d", rev, s.Rev()-1)
	}
}
