package memory

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"limpet/test/testbed/testtime"
)

const poolBytes = 8 << 20

func mustGrow(t *testing.T, h *Hold, n int64, want bool) {
	t.Helper()
	if got := h.TryGrow(n); got != want {
		t.Fatalf("TryGrow(%d) with %d bytes in use: got %v, want %v", n, h.Pool.Used(), got, want)
	}
}

func TestOneClientTakesAtMostHalf(t *testing.T) {
	p, greedy := NewPool(poolBytes), new(Client)
	for (&Hold{Pool: p, Client: greedy}).TryGrow(100_000) {
	}
	if used := p.Used(); used < poolBytes/2 || used > poolBytes/2+100_000 {
		t.Errorf("one client has %d bytes, want half of %d", used, poolBytes)
	}
	mustGrow(t, &Hold{Pool: p, Client: new(Client)}, 100_000, true)
}

func TestSmallHoldsPassLargeOnes(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		p, client := NewPool(poolBytes), new(Client)
		first, second := &Hold{Pool: p, Client: client}, &Hold{Pool: p}
		mustGrow(t, first, p.Largest(), true)
		second.Ask(2<<20, func() {})
		mustGrow(t, &Hold{Pool: p, Client: client}, 100_000, true)
		second.Close()
		time.Sleep(StallTime)
	})
}

// TestLargeHoldIsNotStarved has small holds that would always fill the pool.
func TestLargeHoldIsNotStarved(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		p := NewPool(poolBytes)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var wg sync.WaitGroup
		for i := range 40 {
			wg.Go(func() {
				for h := (&Hold{Pool: p}); h.Await(ctx, 500_000) == nil; h.Close() {
					time.Sleep(time.Duration(10+i) * time.Millisecond)
				}
			})
		}
		time.Sleep(time.Second)
		if err := (&Hold{Pool: p}).Await(ctx, p.Largest()); err != nil {
			t.Error(err)
		}
		cancel()
		wg.Wait()
		time.Sleep(StallTime)
	})
}

// TestPoolNeverOverflows has clients that wait, grow and give up at random.
func TestPoolNeverOverflows(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		p, clients := NewPool(poolBytes), make([]Client, 3)
		var wg sync.WaitGroup
		for seed := range uint64(20) {
			wg.Go(func() {
				r := rand.New(rand.NewPCG(seed, 1))
				for range 200 {
					h := &Hold{Pool: p, Client: &clients[r.IntN(len(clients))]}
					patience := []time.Duration{time.Millisecond, time.Hour}[r.IntN(2)]
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					if err := h.Await(ctx, 1+r.Int64N(p.Largest()>>r.IntN(10))); err != nil && patience == time.Hour {
						t.Errorf("seed %d: %v", seed, err)
					}
					cancel()
					h.TryGrow(r.Int64N(1 << 20))
					if used := p.Used(); used > poolBytes {
						t.Errorf("seed %d: %d bytes are in use, want at most %d", seed, used, poolBytes)
					}
					time.Sleep(time.Millisecond)
					h.Close()
				}
			})
		}
		wg.Wait()
		time.Sleep(StallTime)
		if p.Used() != 0 || len(p.shares) != 0 {
			t.Errorf("in the end %d bytes and %d shares are in use, want none", p.Used(), len(p.shares))
		}
	})
}
