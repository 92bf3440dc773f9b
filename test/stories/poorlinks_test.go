package stories

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

const (
	// A host pauses for up to maxLinkPause, on average once in linkPauseEvery.
	maxLinkPause   = 750 * time.Millisecond
	linkPauseEvery = 10 * time.Second
)

var (
	wifi = sim.Line{Delay: 3 * time.Millisecond, Jitter: 2 * time.Millisecond}
	vpn  = sim.Line{Delay: 20 * time.Millisecond, Jitter: time.Millisecond, Loss: 0.01}
	far  = sim.Line{Delay: 200 * time.Millisecond, Jitter: 2 * time.Millisecond}
)

// setLines sets the lines between one board and all others, or between all boards if it is nil.
func (s *story) setLines(of *board, line sim.Line) {
	for _, from := range s.boards {
		for _, to := range without(s.boards, from) {
			if of == nil || of == from || of == to {
				s.network.SetLine(from.host, to.host, line)
			}
		}
	}
}

// startLinkPauses makes each board pause at random times, until the result is called. Two pauses of one board are at
// least a second apart: together they would be an outage.
func (s *story) startLinkPauses() (stop func()) {
	ctx, stop := context.WithCancel(s.clientsCtx)
	for _, b := range s.boards {
		random := rand.New(rand.NewPCG(s.random.Uint64(), 0))
		host := b.host // its lines are also those of later hosts at its address
		// Owner: the story; ends with stop, or with stopClients.
		s.clients.Go(func() {
			for sleep(ctx, 2*time.Second+upTo(random, 2*linkPauseEvery-4*time.Second)) {
				s.network.Pause(host, maxLinkPause/5+upTo(random, maxLinkPause*4/5))
			}
		})
	}
	return stop
}

// term returns the newest term of a member that runs.
func (s *story) term() (term uint64) {
	for _, b := range s.memberBoards() {
		ctx, cancel := context.WithTimeout(s.clientsCtx, 10*time.Millisecond)
		status, _ := pb.NewMaintenanceClient(b.conn).Status(ctx, new(pb.StatusRequest))
		cancel()
		term = max(term, status.GetRaftTerm())
	}
	return term
}

// steadyWriter begins a write at a member five times a second. No write waits for another.
type steadyWriter struct {
	stop func() // waits for the last answer

	mu       sync.Mutex // guards the fields below
	answered time.Time
	failed   int
}

func (s *story) writeSteadily(b *board) *steadyWriter {
	ctx, cancel := context.WithCancel(s.clientsCtx)
	var wg sync.WaitGroup
	w := &steadyWriter{stop: func() {
		cancel()
		wg.Wait()
	}}

	write := func() {
		ctx, cancel := context.WithTimeout(s.clientsCtx, 5*time.Second)
		defer cancel()
		_, err := pb.NewKVClient(b.conn).Put(ctx, &pb.PutRequest{Key: []byte("steady"), Value: []byte("v")})

		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil {
			w.failed++
			return
		}
		w.answered = time.Now()
	}
	// Owner: the caller of stop, for this one and for each write.
	wg.Go(func() {
		for sleep(ctx, 200*time.Millisecond) {
			wg.Go(write)
		}
	})
	return w
}

func (w *steadyWriter) hasWritten() bool { return w.hasWrittenAfter(time.Time{}) }

func (w *steadyWriter) hasWrittenAfter(t time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.answered.After(t)
}

// await returns the time until the next answer.
func (w *steadyWriter) await(s *story) time.Duration {
	began := time.Now()
	s.await(returnLimit, "a write", func() bool { return w.hasWrittenAfter(began) })
	return time.Since(began)
}

// wantCalm lets each member write for a while. There must be no election, and no write may fail.
func (s *story) wantCalm(d time.Duration) {
	term := s.term()
	var writers []*steadyWriter
	for _, b := range s.memberBoards() {
		writers = append(writers, s.writeSteadily(b))
	}
	time.Sleep(d)

	for i, w := range writers {
		w.stop()
		if w.failed > 0 {
			s.violation("%d writes have failed at member %d", w.failed, i+1)
		}
	}
	if now := s.term(); now != term {
		s.violation("the term has gone from %d to %d", term, now)
	}
}

// onShapes runs a test on a running cluster of each shape that has one of the names.
func onShapes(t *testing.T, test func(*story), names ...string) {
	t.Parallel()
	for i, sh := range shapes {
		if !slices.Contains(names, sh.name) {
			continue
		}
		t.Run(sh.name, func(t *testing.T) {
			t.Parallel()
			sim.Run(t, func(t *testing.T, network *sim.Network) {
				s := newStory(t, network, sh, *firstSeed+uint64(i))
				defer s.end()
				s.startBoards()
				test(s)
			})
		})
	}
}

func TestPausesCauseNoElection(t *testing.T) {
	onShapes(t, func(s *story) {
		s.setLines(nil, wifi)
		defer s.startLinkPauses()()
		s.wantCalm(testtime.Size(60*time.Second, 150*time.Second))
	}, "three", "two and a witness")
}

// TestPoorLinks has the stories of slow cards on poor lines, with pauses and outages.
func TestPoorLinks(t *testing.T) { tellSeeds(t, max(*seeds/4, 1), tellOnPoorLinks) }

// tellOnPoorLinks runs the story of a seed. Sixty seeds in a row have each shape with each card and each line.
func tellOnPoorLinks(t *testing.T, network *sim.Network, seed uint64) {
	s := newSlowStory(t, network, seed+1)
	defer s.end()
	s.line = []sim.Line{wifi, vpn, far}[seed%3]
	s.diskTime += 20 * s.line.Delay
	s.step("all lines: %+v", s.line)
	s.found()

	stopPauses := s.startLinkPauses()
	defer stopPauses()
	events := []func(){
		func() { s.loseLeader("the loss of power", s.isolate) },
		func() { s.loseLeader("a stop", (*board).stop) },
		func() { s.loseLinks(s.awaitLeader()) },
		func() { s.loseLinks(s.anyBoard()) },
		func() { s.loseLinks(s.boards...) },
	}
	for _, i := range s.random.Perm(len(events)) {
		events[i]()
	}
	stopPauses()
	s.judge()
}

// loseLinks gives boards an outage. After that, each member must write.
func (s *slowStory) loseLinks(boards ...*board) {
	length := time.Second + upTo(s.random, time.Second<<s.random.IntN(6))
	s.step("an outage of %v at %s, and at %d more", length, boards[0].name, len(boards)-1)
	for _, b := range boards {
		s.network.Outage(b.host, length)
	}
	time.Sleep(length)

	for _, b := range s.memberBoards() {
		w := s.writeSteadily(b)
		defer w.stop()
		s.within("a write at "+b.name+" after the outage", w.hasWritten, toFailOver, s.forWitness(), s.forRivals())
	}
}
