package sqlstore

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
)

// putTogether puts the keys in one revision. Each value is its key, filled up to valueBytes.
func putTogether(s *Store, keys []string, valueBytes int) {
	w := s.Writer()
	w.Begin(0)
	for _, key := range keys {
		w.Put(key, fmt.Appendf(nil, "%*s", valueBytes, key), 0)
	}
	w.End()
	w.Publish(s.Applied() + 1)
}

// bytesRead returns how many bytes the process has read.
func bytesRead(t *testing.T) (n int) {
	t.Helper()
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skip(err)
	}
	if _, err := fmt.Sscanf(string(text), "rchar: %d", &n); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestRangeSkipsLargeRevisions lists keys of consecutive revisions, each of which has many other rows.
func TestRangeSkipsLargeRevisions(t *testing.T) {
	const revisions, others, valueBytes = 20, 500, 1000
	s := newStore(t, Config{TailBytes: -1, CacheBytes: -1})
	for rev := range revisions {
		keys := []string{fmt.Sprintf("a%02d", rev)}
		for i := range others {
			keys = append(keys, fmt.Sprint("b", rev, "/", i))
		}
		putTogether(s, keys, valueBytes)
	}
	flush(t, s)
	before := bytesRead(t)
	got, err := s.View().Range("a", "b", RangeOptions{})
	read := bytesRead(t) - before
	if err != nil || len(got.Rows) != revisions {
		t.Fatalf("got %d rows, %v; want %d", len(got.Rows), err, revisions)
	}
	for rev, row := range got.Rows {
		key := fmt.Sprintf("a%02d", rev)
		if row.Key != key || string(row.Value) != fmt.Sprintf("%*s", valueBytes, key) {
			t.Errorf("row %d: got %q = %q, want %s with its value", rev, row.Key, row.Value, key)
		}
	}
	if all := revisions * others * valueBytes; read > all/4 {
		t.Errorf("read %d bytes for %d rows, want a small part of all %d", read, revisions, all)
	}
}

// BenchmarkListFromFile lists keys that were written in transactions of several sizes.
func BenchmarkListFromFile(b *testing.B) {
	const n = 128 << 10
	for _, order := range []string{"sorted", "random"} {
		for _, perRevision := range []int{1, 128} {
			b.Run(fmt.Sprint(order, "/", perRevision), func(b *testing.B) {
				s := newStore(b, Config{TailBytes: -1, CacheBytes: -1})
				keys := make([]string, n)
				for i := range keys {
					keys[i] = fmt.Sprintf("k%06d", i)
				}
				if order == "random" {
					rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
				}
				for i := 0; i < n; i += perRevision {
					putTogether(s, keys[i:i+perRevision], 100)
				}
				flush(b, s)
				for b.Loop() {
					count, err := s.View().Each("k", "l", RangeOptions{}, func(*Row) error { return nil })
					if err != nil || count != n {
						b.Fatalf("got %d rows, %v; want %d", count, err, n)
					}
				}
			})
		}
	}
}
