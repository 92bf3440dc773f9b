package watch

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"limpet/sqlstore"
	"limpet/test/testbed/sim"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeSource is a Source in memory that only the test changes.
type fakeSource struct {
	mu           sync.Mutex
	commits      []*sqlstore.Commit // of revisions 2, 3, …
	rev          int64
	floor        int64
	firstRecent  int64 // oldest revision that Recent returns
	maxRevs      int64 // largest number of revisions that one call of History returns
	historyErr   error // if set, History returns it
	historyCalls int   // number of calls of History

	onNextRev func() // called once, right before the next call of Rev returns
}

func newFakeSource() *fakeSource { return &fakeSource{rev: 1, floor: -1, maxRevs: 1000} }

// commit adds a revision. kvs has keys and values in turn. A key that begins with - is deleted.
func (s *fakeSource) commit(kvs ...string) *sqlstore.Commit {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rev++
	c := &sqlstore.Commit{Rev: s.rev}
	for i := 0; i < len(kvs); i += 2 {
		row := sqlstore.Row{ID: sqlstore.MakeID(s.rev, i/2), Key: kvs[i]}
		if kvs[i][0] == '-' {
			row.Key = kvs[i][1:]
		} else {
			row.Value = []byte(kvs[i+1])
			row.Create, row.Version = s.rev, 1
			if prev := s.newest(kvs[i], s.rev); prev != nil {
				row.Create, row.Version = prev.Create, prev.Version+1
			}
		}
		c.Rows = append(c.Rows, row)
	}
	s.commits = append(s.commits, c)
	return c
}

// newest returns the version of key before rev, or nil if the key did not exist.
func (s *fakeSource) newest(key string, rev int64) *sqlstore.Row {
	var found *sqlstore.Row
	for _, c := range s.commits {
		for i := range c.Rows {
			if c.Rev < rev && c.Rows[i].Key == key {
				found = &c.Rows[i]
			}
		}
	}
	if found == nil || found.Tombstone() {
		return nil
	}
	return found
}

// Rev implements Source.
func (s *fakeSource) Rev() int64 {
	s.mu.Lock()
	rev, then := s.rev, s.onNextRev
	s.onNextRev = nil
	s.mu.Unlock()
	if then != nil {
		then()
	}
	return rev
}

// Floor implements Source.
func (s *fakeSource) Floor() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.floor
}

// Recent implements Source.
func (s *fakeSource) Recent(revs []int64) []*sqlstore.Commit {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*sqlstore.Commit, len(revs))
	for i, rev := range revs {
		if rev >= s.firstRecent && rev-2 < int64(len(s.commits)) {
			out[i] = s.commits[rev-2]
		}
	}
	return out
}

// History implements Source.
func (s *fakeSource) History(_ sqlstore.Span, from sqlstore.ID, to int64) ([]*sqlstore.Commit, sqlstore.ID, error) {
	commits, through, err := s.revisions(from.Rev(), to)
	return commits, sqlstore.MakeID(through+1, 0), err
}

// revisions returns the first commits of [from, to], and the last revision that they cover.
func (s *fakeSource) revisions(from, to int64) ([]*sqlstore.Commit, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.historyCalls++
	if s.historyErr != nil {
		return nil, 0, s.historyErr
	}
	if from < s.floor {
		return nil, 0, sqlstore.ErrCompacted
	}
	to = min(to, from+s.maxRevs-1)
	return slices.Clone(s.commits[max(from-2, 0):max(to-1, 0)]), to, nil
}

// PreviousOf implements Source. It returns two rows at most.
func (s *fakeSource) PreviousOf(changes []*sqlstore.Row, _ int64) ([]*sqlstore.Row, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := make([]*sqlstore.Row, min(len(changes), 2))
	for i := range previous {
		if rev := changes[i].ID.Rev(); rev > s.floor {
			previous[i] = s.newest(changes[i].Key, rev)
		}
	}
	return previous, nil
}

// openStore opens a real store that keeps at most tail bytes of recent revisions in memory.
func openStore(t testing.TB, tail int64) *sqlstore.Store {
	t.Helper()
	s, err := sqlstore.Open(sqlstore.Config{
		Path: filepath.Join(sim.TempDir(t), "limpet.db"), TailBytes: tail, FlushAge: 24 * time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// publish adds a revision to a store as fakeSource.commit does. It does not call Notify.
func publish(s *sqlstore.Store, kvs ...string) []*sqlstore.Commit {
	w := s.Writer()
	w.Begin(0)
	for i := 0; i < len(kvs); i += 2 {
		if kvs[i][0] == '-' {
			w.Delete(kvs[i][1:])
		} else {
			w.Put(kvs[i], []byte(kvs[i+1]), 0)
		}
	}
	w.End()
	return w.Publish(s.Applied() + 1)
}

// compactStore compacts the store to rev, and waits until the old rows are deleted.
func compactStore(t testing.TB, s *sqlstore.Store, rev int64) {
	t.Helper()
	w := s.Writer()
	if err := w.Compact(rev); err != nil {
		t.Fatal(err)
	}
	w.Publish(s.Applied() + 1)
	if err := s.WaitCompacted(context.Background(), rev); err != nil {
		t.Fatal(err)
	}
}

// adopt replaces the database of store by that of ahead. It does not call DatabaseReplaced.
func adopt(t testing.TB, store, ahead *sqlstore.Store) {
	t.Helper()
	f, err := os.CreateTemp(sim.TempDir(t), "image")
	if err != nil {
		t.Fatal(err)
	}
	err = ahead.Image(context.Background(), func(int64) error { return nil }, f)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatalf("Image: %v", err)
	}
	if err := store.Adopt(f.Name(), 1<<30, func(sqlstore.RecordReader) error { return nil }); err != nil {
		t.Fatalf("Adopt: %v", err)
	}
}

// endedContext returns a context that has ended. With it, Next returns what can be sent at once, and never
// waits.
func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// drain returns all responses that can be sent at once.
func drain(t testing.TB, s *Stream) []Response {
	t.Helper()
	var out []Response
	for ctx := endedContext(); ; {
		r, err := s.Next(ctx, nil)
		if err == context.Canceled {
			return out
		}
		if err != nil {
			t.Fatalf("Next: %v", err)
		}
		checkNotCovered(t, out, r)
		out = append(out, r)
	}
}

// checkNotCovered checks that the events of r are above the Rev of its watcher's last events or progress (I8).
func checkNotCovered(t testing.TB, earlier []Response, r Response) {
	t.Helper()
	if len(r.Events) == 0 {
		return
	}
	for _, before := range slices.Backward(earlier) {
		isProgressOfAll := before.ID == -1 && !before.Canceled
		if before.ID != r.ID && !isProgressOfAll {
			continue
		}
		if first := r.Events[0].Row.ID.Rev(); !before.Created && first <= before.Rev {
			t.Errorf("watcher %d got revision %d after a response at revision %d", r.ID, first, before.Rev)
		}
		return
	}
}

var _ Source = (*sqlstore.Store)(nil)
