package sqlstore

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"limpet/test/testbed/testtime"
)

// hangReads makes all reads of the file wait until resume is called.
func hangReads(t *testing.T, s *Store) (resume func()) {
	var taken []*reader
	for range s.cfg.ReaderConns {
		r, err := s.readers.acquire()
		if err != nil {
			t.Fatal(err)
		}
		taken = append(taken, r)
	}
	resume = func() {
		for _, r := range taken {
			r.release()
		}
		taken = nil
	}
	t.Cleanup(resume)
	return resume
}

func noMembers(context.Context) iter.Seq[Source] { return slices.Values([]Source(nil)) }

// storeWithOthers returns a store that reads everything from its file, and fails the test if it reports damage.
func storeWithOthers(t *testing.T, others ...*Store) *Store {
	var sources []Source
	for _, other := range others {
		sources = append(sources, other.Source())
	}
	return newStore(t, Config{
		TailBytes: -1, CacheBytes: -1, Observe: Observer{Damage: func(d *Damage) { t.Errorf("damage: %v", d) }},
		OtherMembers: func(context.Context) iter.Seq[Source] { return slices.Values(sources) },
	})
}

// putVersions puts the versions [from, to) of seven keys. Together they are larger than one part of any read.
func putVersions(s *Store, from, to int) {
	for i := from; i < to; i++ {
		size := 300
		if i%100 == 99 {
			size = readAheadBytes / 2
		}
		put(s, fmt.Sprint("key", i%7), fmt.Sprint(i, strings.Repeat("v", size)))
	}
}

// readEverything returns the rows of lists at some revisions, and of two watches from the beginning.
func readEverything(t *testing.T, s *Store) (rows []Row) {
	for rev := s.Rev(); rev > 0; rev -= 50 {
		_, err := View{s: s, rev: rev}.Each("", "", RangeOptions{}, func(r *Row) error {
			rows = append(rows, *r)
			return nil
		})
		if err != nil {
			t.Fatalf("list at %d: %v", rev, err)
		}
	}
	for _, span := range []Span{{}, {Key: "key3", Single: true}} {
		for from := int64(1); from <= s.Rev(); {
			commits, through, err := s.wholeRevisions(span, from, s.Rev())
			if err != nil {
				t.Fatalf("history from %d: %v", from, err)
			}
			for _, c := range commits {
				isOutside := func(r Row) bool { return !span.Contains(r.Key) }
				rows = append(rows, slices.DeleteFunc(slices.Clone(c.Rows), isOutside)...)
			}
			from = through + 1
		}
	}
	return rows
}

func TestReadsAskOtherMembersWhileTheDiskHangs(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		behind, other := newStore(t, Config{}), newStore(t, Config{TailBytes: -1})
		s := storeWithOthers(t, behind, other)
		putVersions(behind, 0, 450)
		putVersions(other, 0, 1150)
		flush(t, other)
		putVersions(other, 1150, 1300) // these are only in its tail
		putVersions(s, 0, 1300)
		flush(t, s)
		want := readEverything(t, s)
		hangReads(t, s)
		began := time.Now()
		if got := readEverything(t, s); !reflect.DeepEqual(got, want) {
			t.Errorf("the %d rows of the other members differ from the %d of the disk", len(got), len(want))
		}
		if took := time.Since(began); took != slowRead {
			t.Errorf("the reads took %v, want %v: only the first one waits for the disk", took, slowRead)
		}
	})
}

func TestReadsWaitForTheDiskIfNoMemberHasTheRows(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		compacted := newStore(t, Config{TailBytes: -1})
		s := storeWithOthers(t, compacted)
		for _, store := range []*Store{s, compacted} {
			putVersions(store, 0, 60)
			flush(t, store)
		}
		compact(t, compacted, 40)
		waitCompacted(t, compacted)
		want := readEverything(t, s)
		for _, read := range []func() bool{
			func() bool { return reflect.DeepEqual(readEverything(t, s), want) },
			func() bool {
				commits, _, err := s.wholeRevisions(Span{}, 1, s.Rev())
				return err == nil && len(commits) == 60
			},
		} {
			began, resume := time.Now(), hangReads(t, s)
			resumed := make(chan struct{})
			time.AfterFunc(time.Minute, func() {
				resume()
				close(resumed)
			})
			if !read() || time.Since(began) < time.Minute {
				t.Errorf("a read has ended after %v, or without all rows", time.Since(began))
			}
			<-resumed
		}
	})
}

func TestHashesAreNotTakenFromOtherMembers(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		other := newStore(t, Config{})
		s := storeWithOthers(t, other)
		put(other, "key", "theirs")
		put(s, "key", "ours")
		flush(t, s)
		want := hashOf(t, s)
		resume, resumed := hangReads(t, s), make(chan struct{})
		time.AfterFunc(time.Minute, func() {
			resume()
			close(resumed)
		})
		if got := hashOf(t, s); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		<-resumed
	})
}

func TestAKeyThatIsWantedTwiceWhileTheDiskHangs(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		empty, other := newStore(t, Config{}), newStore(t, Config{})
		s := storeWithOthers(t, empty, other)
		put(other, "a", "1")
		id := MakeID(put(s, "a", "1"), 0)
		flush(t, s)
		hangReads(t, s)

		rows := make([]*Row, 2)
		_, err := s.View().fetch([]rowRequest{{id, "a", 0}, {id, "a", 1}}, rows, noByteLimit)
		if err != nil || string(rows[0].Value)+string(rows[1].Value) != "11" {
			t.Errorf("got %v, %v; want the row twice", rows, err)
		}
	})
}
