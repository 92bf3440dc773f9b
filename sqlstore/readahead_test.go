package sqlstore

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestOnlyAScatteredFileIsReadAhead(t *testing.T) {
	const keys, rounds, limit = 2000, 4, 1 << 20
	s, value := newStore(t, Config{}), strings.Repeat("v", 3000)
	readAheadNow := func(limit int64) int64 {
		flush(t, s)
		onDiskWriter(t, s, s.diskWriter.shrinkWAL)
		return readAhead(s.cfg.Path, limit)
	}
	for key := range keys {
		put(s, fmt.Sprint(key), value)
	}
	if got := readAheadNow(math.MaxInt64); got != 0 {
		t.Errorf("a new file: %d bytes were read, want none", got)
	}
	random := rand.New(rand.NewPCG(1, 0))
	for range rounds {
		for _, key := range random.Perm(keys)[:keys/rounds] {
			put(s, fmt.Sprint(key), value)
		}
		compact(t, s, s.Rev())
		waitCompacted(t, s)
	}
	if got, size := readAheadNow(math.MaxInt64), s.Stats().Size; got < size/2 {
		t.Errorf("an old file of %d bytes: %d were read, want most", size, got)
	}
	if got := readAheadNow(limit); got != 0 {
		t.Errorf("with a limit of %d bytes, %d were read, want none", limit, got)
	}
}
