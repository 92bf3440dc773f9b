package packed

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func isOdd(value []byte) bool { return len(value)%2 == 1 }

// checked is a Map beside a Go map with the same items.
type checked struct {
	*Map
	t    *testing.T
	want map[string][]byte
}

func newChecked(t *testing.T) checked { return checked{New(isOdd), t, make(map[string][]byte)} }

func (c checked) find(key string) (value []byte, at Place) {
	c.t.Helper()
	value, at = c.Find(key)
	if want, ok := c.want[key]; ok != (value != nil) || !bytes.Equal(value, want) {
		c.t.Fatalf("key %.60q: got %.20x, want %.20x (present: %v)", key, value, want, ok)
	}
	return value, at
}

// write inserts a key, or replaces a part of its value that cut selects.
func (c checked) write(key string, with []byte, cut func(n int) int) {
	value, at := c.find(key)
	if value == nil {
		c.Insert(at, key, with)
		c.want[key] = with
		return
	}
	from := len(value) - cut(len(value)+1)
	to := from + cut(len(value)-from+1)
	c.Splice(at, from, to, with)
	c.want[key] = slices.Concat(c.want[key][:from], with, c.want[key][to:])
}

func (c checked) remove(key string) {
	if value, _ := c.find(key); c.Remove(key) != (value != nil) {
		c.t.Fatalf("key %.60q: Remove and Find disagree", key)
	}
	delete(c.want, key)
}

// check compares the items from a key on, and checks the leaves.
// checkMostBetween checks the bound for ranges that begin at from. keys are all keys from there on.
func (c checked) checkMostBetween(from string, keys []string) {
	c.t.Helper()
	ends := map[string]int{"": len(keys)}
	if half := len(keys) / 2; half > 0 {
		ends[keys[half]] = half
	}
	for end, want := range ends {
		if got := c.MostBetween(from, end); got < want || got > (want+3)*maxLeafItems {
			c.t.Fatalf("from %.60q to %.60q: got a bound of %d for %d keys", from, end, got, want)
		}
	}
}

func (c checked) check(from string) {
	c.t.Helper()
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(c.want)), func(key string) bool { return key < from })
	c.checkMostBetween(from, want)
	for _, ascend := range []func(string, func(key, value []byte) bool){c.Ascend, c.AscendMarked} {
		var got []string
		ascend(from, func(key, value []byte) bool {
			if !bytes.Equal(value, c.want[string(key)]) {
				c.t.Fatalf("key %.60q: got %.20x, want %.20x", key, value, c.want[string(key)])
			}
			got = append(got, string(key))
			return true
		})
		if !slices.Equal(got, want) {
			c.t.Fatalf("from %.60q: got %d keys, want %d others", from, len(got), len(want))
		}
		want = slices.DeleteFunc(want, func(key string) bool { return !isOdd(c.want[key]) })
	}
	var cost int64
	for g, group := range c.groups {
		for i, l := range group {
			cost += l.cost()
			var count, marked int32
			for offset := 0; offset < len(l.data); _, _, _, offset = l.item(offset) {
				count++
				marked += c.countMark(l.valueAt(offset))
			}
			if count != l.count || marked != l.marked || count == 0 && g+i > 0 {
				c.t.Fatalf("leaf %d.%d: %d items, %d marked; it says %d, %d", g, i, count, marked, l.count, l.marked)
			}
		}
	}
	if cost != c.Bytes() {
		c.t.Fatalf("got %d bytes, want %d", c.Bytes(), cost)
	}
}

func TestMapAgreesWithModel(t *testing.T) {
	long := strings.Repeat("x", 3000)
	shapes := map[string]func(r *rand.Rand) string{
		"prefixes of each other": func(r *rand.Rand) string { return fmt.Sprintf("%b", r.IntN(1<<14))[1:] },
		"paths": func(r *rand.Rand) string {
			return fmt.Sprintf("/registry/pods/n%d/\x00\xff%d", r.IntN(20), r.IntN(900))
		},
		"long": func(r *rand.Rand) string {
			return fmt.Sprint(long[:r.IntN(3)*1500], r.IntN(200), long[:r.IntN(3)*r.IntN(2)*1100])
		},
		"few": func(r *rand.Rand) string { return fmt.Sprint(r.IntN(40)) },
	}
	for name, newKey := range shapes {
		t.Run(name, func(t *testing.T) {
			r, c := rand.New(rand.NewPCG(1, uint64(len(name)))), newChecked(t)
			for step := range 60_000 {
				isGrowing := step/15_000%2 == 0
				key := newKey(r)
				if isGrowing == (r.IntN(8) > 0) {
					value := bytes.Repeat([]byte{byte(step)}, r.IntN(12)+r.IntN(100)/99*r.IntN(3000))
					c.write(key, value, r.IntN)
				} else {
					c.remove(key)
				}
				if step%3000 == 0 {
					c.check(newKey(r))
				}
			}
			c.check("")
			for _, key := range slices.Sorted(maps.Keys(c.want)) {
				c.remove(key)
			}
			c.check("")
			if empty := New(isOdd).Bytes(); c.Bytes() > empty+16 {
				t.Errorf("without items: got %d bytes, want about %d", c.Bytes(), empty)
			}
		})
	}
}

func TestLeavesStayHalfFull(t *testing.T) {
	const n = 20_000
	shuffled := rand.New(rand.NewPCG(1, 2)).Perm(n)
	for name, test := range map[string]struct {
		order       func(i int) int
		keep        int // every so many keys stay
		keysPerLeaf int
	}{
		"ascending":    {func(i int) int { return i }, 1, maxLeafItems - 1},
		"descending":   {func(i int) int { return n - i }, 1, maxLeafItems / 2},
		"random":       {func(i int) int { return shuffled[i] }, 1, maxLeafItems / 2},
		"most deleted": {func(i int) int { return shuffled[i] }, 20, maxLeafItems / 2},
	} {
		c := newChecked(t)
		c.write("", make([]byte, 100_000), nil) // no key fits beside it
		for i := range n {
			c.write(fmt.Sprintf("%06d", test.order(i)), []byte{1}, nil)
		}
		for i := range n {
			if i%test.keep != 0 {
				c.remove(fmt.Sprintf("%06d", test.order(i)))
			}
		}
		c.check("")
		if leaves := len(slices.Concat(c.groups...)); len(c.want)/leaves < test.keysPerLeaf {
			t.Errorf("%s: %d keys in %d leaves, want %d or more in each", name, len(c.want), leaves, test.keysPerLeaf)
		}
	}
}

func FuzzMap(f *testing.F) {
	f.Add([]byte("ab\nabc\na\nab\nb\n\nabc"))
	f.Fuzz(func(t *testing.T, lines []byte) {
		c := newChecked(t)
		for i, line := range bytes.Split(lines, []byte("\n")) {
			if i%3 == 0 {
				c.remove(string(line))
			} else {
				c.write(string(line), make([]byte, i*97%700), func(n int) int { return i % n })
			}
			c.check(string(line))
		}
	})
}
