//go:build linux

package install

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"limpet/test/e2e/harness/proc"
)

const (
	ledgerWriters      = 2
	ledgerWriteTimeout = 5 * time.Second       // includes a login, which is slow on a busy machine
	ledgerPause        = 40 * time.Millisecond // after each write
)

// ledgerClient is a client of etcd or of Kubernetes that creates items, each under a new name.
type ledgerClient interface {
	create(ctx context.Context, name string) (rev int64, err error)
	// list returns the revision of each item, by its name.
	list(ctx context.Context) (map[string]int64, error)
	// watch calls seen for each change, until ctx ends. It resumes after a lost connection, but never lists.
	watch(ctx context.Context, seen func(name string, rev int64)) error
}

// ledger writes and watches through a client until the test ends, and records what the client was told.
type ledger struct {
	name   string
	client ledgerClient

	mu           sync.Mutex // guards the fields below
	acknowledged map[string]int64
	watched      map[string]int64
	watchedRev   int64
	fault        error // the watch has ended, or was out of order
	lastWrite    time.Time
	longestPause time.Duration // between two acknowledged writes, since the last check
}

func startLedger(t *testing.T, name string, client ledgerClient) *ledger {
	l := &ledger{
		name: name, client: client, lastWrite: time.Now(),
		acknowledged: map[string]int64{}, watched: map[string]int64{},
	}

	var running sync.WaitGroup // the goroutines end with the test's context
	t.Cleanup(running.Wait)
	for i := range ledgerWriters {
		running.Go(func() { l.write(t.Context(), i) })
	}
	running.Go(func() {
		err := client.watch(t.Context(), l.recordEvent)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.fault = fmt.Errorf("the watch has ended: %w", err)
	})
	return l
}

func (l *ledger) write(ctx context.Context, writer int) {
	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprintf("%s-%d-%d", l.name, writer, i)
		call, cancel := context.WithTimeout(ctx, ledgerWriteTimeout)
		rev, err := l.client.create(call, name)
		cancel()
		if err == nil {
			l.recordWrite(name, rev)
		}
		time.Sleep(ledgerPause)
	}
}

func (l *ledger) recordWrite(name string, rev int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[name] = rev
	l.longestPause = max(l.longestPause, time.Since(l.lastWrite))
	l.lastWrite = time.Now()
}

func (l *ledger) recordEvent(name string, rev int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rev <= l.watchedRev {
		l.fault = fmt.Errorf("the watch got %s at revision %d, after revision %d", name, rev, l.watchedRev)
	}
	l.watched[name] = rev
	l.watchedRev = rev
}

// copies returns the acknowledged writes and the watched ones.
func (l *ledger) copies(t *testing.T) (acknowledged, watched map[string]int64) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fault != nil {
		t.Fatalf("%s: %v", l.name, l.fault)
	}
	return maps.Clone(l.acknowledged), maps.Clone(l.watched)
}

// check waits for further writes. The store must then have each write that was acknowledged or watched, at its
// revision. The watch must get each write that the store has.
func (l *ledger) check(t *testing.T, when string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	await := func(condition func() error) {
		t.Helper()
		if err := proc.Eventually(ctx, pollInterval, condition); err != nil {
			t.Fatalf("%s, %s: %v", when, l.name, err)
		}
	}

	acknowledged, watched := l.copies(t)
	want := len(acknowledged) + 20
	await(func() error {
		if acknowledged, watched = l.copies(t); len(acknowledged) < want {
			return fmt.Errorf("%d writes are acknowledged, want %d", len(acknowledged), want)
		}
		return nil
	})

	var stored map[string]int64
	await(func() (err error) {
		stored, err = l.client.list(ctx)
		return err
	})
	if lost := slices.Concat(missingFrom(stored, acknowledged), missingFrom(stored, watched)); len(lost) > 0 {
		t.Fatalf("%s, %s: the store has lost %q", when, l.name, lost)
	}
	await(func() error {
		_, watched := l.copies(t)
		if missed := missingFrom(watched, stored); len(missed) > 0 {
			return fmt.Errorf("the watch has missed %q", missed)
		}
		return nil
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	t.Logf("%s, %s: all %d writes are stored and watched; the longest pause was %v",
		when, l.name, len(acknowledged), l.longestPause.Round(100*time.Millisecond))
	l.longestPause = 0
}

// missingFrom returns the names in want that got does not have at the same revision.
func missingFrom(got, want map[string]int64) (names []string) {
	for name, rev := range want {
		if got[name] != rev {
			names = append(names, name)
		}
	}
	return names
}
