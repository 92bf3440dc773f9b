package raftlog

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"limpet/internal/sim"
	"limpet/testtime"
)

// failingStore is a stable store whose writes fail when writesLeft is used up.
type failingStore struct {
	*raft.InmemStore
	writesLeft       atomic.Int64 // number of writes that still succeed
	failedWritesShow bool         // failed writes can still be read, as after a failed sync
}

func (f *failingStore) SetUint64(key []byte, value uint64) error {
	return f.write(func() error { return f.InmemStore.SetUint64(key, value) })
}

func (f *failingStore) Set(key, value []byte) error {
	return f.write(func() error { return f.InmemStore.Set(key, value) })
}

func (f *failingStore) write(set func() error) error {
	if f.writesLeft.Add(-1) >= 0 {
		return set()
	}
	if f.failedWritesShow {
		_ = set() // it cannot fail
	}
	return syscall.EROFS
}

func newStable(ctx context.Context, after int64) (*failingStore, *stableStore) {
	under := &failingStore{InmemStore: raft.NewInmemStore()}
	under.writesLeft.Store(after)
	return under, &stableStore{StableStore: under, ctx: ctx, log: slog.New(slog.DiscardHandler), diskError: new(diskError)}
}

// TestTermWaitsForTheDisk checks that SetUint64 returns only when the term is written.
func TestTermWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		under, s := newStable(t.Context(), 0)
		written := make(chan error, 1)
		// Owner: the test, which waits for written.
		go func() { written <- s.SetUint64([]byte(KeyTerm), 7) }()
		testtime.Until(t, "the fault to be known", func() bool { return errors.Is(s.diskError.err(), syscall.EROFS) })
		select {
		case err := <-written:
			t.Fatalf("the term counts as written (%v) while the disk refuses it", err)
		default:
		}
		under.writesLeft.Store(1 << 30)
		if err := <-written; err != nil || s.diskError.err() != nil {
			t.Errorf("with a disk that works again: %v, fault %v; want none", err, s.diskError.err())
		}
		if got, err := s.GetUint64([]byte(KeyTerm)); got != 7 || err != nil {
			t.Errorf("the term is %d, %v; want 7", got, err)
		}
	})
}

// TestTermNotWrittenAtTheEnd checks that raft's goroutine ends if the node is closed before its
// term could be written. It must not continue.
func TestTermNotWrittenAtTheEnd(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, _ *sim.Network) {
		ctx, cancel := context.WithCancel(t.Context())
		_, s := newStable(ctx, 0)
		ended, returned := make(chan bool), false
		// Owner: the test, which waits for ended.
		go func() {
			defer close(ended)
			_ = s.SetUint64([]byte(KeyTerm), 7)
			returned = true
		}()
		testtime.Until(t, "the fault to be known", func() bool { return s.diskError.err() != nil })
		cancel()
		<-ended
		if returned {
			t.Error("SetUint64 has returned, although the term was not written")
		}
	})
}

// TestCrashWhileAVoteIsWritten checks that a candidate never has a vote in a term in which it did
// not get one, at whichever step the disk fails. raft would grant such a vote again, whatever the
// candidate's log.
func TestCrashWhileAVoteIsWritten(t *testing.T) {
	const old, next = 5, 6
	for after := range int64(3) {
		under, s := newStable(t.Context(), 1<<30)
		vote := func(term uint64, candidate string) error { // as raft does
			if err := s.SetUint64([]byte(keyVoteTerm), term); err != nil {
				return err
			}
			return s.Set([]byte(keyVote), []byte(candidate))
		}
		if err := vote(old, "a"); err != nil {
			t.Fatal(err)
		}
		under.writesLeft.Store(after)
		err := vote(next, "b")
		term, termErr := under.GetUint64([]byte(keyVoteTerm))
		candidate, voteErr := under.Get([]byte(keyVote))
		if termErr != nil || voteErr != nil {
			t.Fatal(termErr, voteErr)
		}
		if (err == nil) != (term == next) || term == next && string(candidate) != "b" {
			t.Errorf("after %d writes: %v, the vote of term %d is for %s", after, err, term, candidate)
		}
	}
}

// TestNoVoteBeforeItIsWritten checks that raft finds no vote that a power cut could still remove,
// since it would grant it again.
func TestNoVoteBeforeItIsWritten(t *testing.T) {
	const writes = 2 // of a vote: its candidate and its term
	for after := range int64(writes) {
		under, s := newStable(t.Context(), after)
		under.failedWritesShow = true
		if err := s.SetUint64([]byte(keyVoteTerm), 6); err != nil {
			t.Fatal(err)
		}
		if err := s.Set([]byte(keyVote), []byte("b")); err == nil {
			t.Fatal("the vote was reported as written")
		}
		if term, err := s.GetUint64([]byte(keyVoteTerm)); err == nil && term == 6 {
			t.Errorf("after %d writes: raft finds a vote that is not on the disk", after)
		}
		under.writesLeft.Store(writes)
		term, err := s.GetUint64([]byte(keyVoteTerm))
		if left := under.writesLeft.Load(); term != 6 || err != nil || left != 0 {
			t.Errorf("with a disk that works again: term %d, %v, %d writes missing; want 6 and none", term, err, left)
		}
	}
}
