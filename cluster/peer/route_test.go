package peer

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/test/testbed/testtime"
)

func (h *testMember) mustProbe(t *testing.T, id uint64) {
	t.Helper()
	if err := h.Probe(t.Context(), id, memberWho, new(emptypb.Empty), new(wrapperspb.UInt64Value)); err != nil {
		t.Fatal(err)
	}
}

// TestSpareConnection has a member that cannot be called, and later can.
func TestSpareConnection(t *testing.T) {
	for _, token := range []string{"", oneToken} {
		simulate(t, func(t *testing.T, w *network) {
			a, b := w.open(0xa, withToken(t, token)), w.open(0xb, withToken(t, token))
			b.mustProbe(t, 0xa)
			time.Sleep(time.Second)
			a.mustProbe(t, 0xb)
			if got := a.Route(0xb); got.Address != b.addr() {
				t.Errorf("while it can be called: got %+v, want its address", got)
			}

			w.setAddresses(0xb, w.silentAddr(), w.closedAddr())
			for range 3 {
				a.clients.retire(0xb)
				a.mustProbe(t, 0xb)
				if got := a.Route(0xb); !got.Borrowed {
					t.Errorf("while it cannot be called: got %+v, want a borrowed connection", got)
				}
			}

			w.setAddresses(0xb, b.addr())
			a.mustProbe(t, 0xb)
			if got := a.Route(0xb); got.Address != b.addr() {
				t.Errorf("when it can be called again: got %+v, want its address", got)
			}
		})
	}
}

// TestSpareFollowsTheRoute has a spare connection that was made while the first address did not answer.
func TestSpareFollowsTheRoute(t *testing.T) {
	simulate(t, func(t *testing.T, w *network) {
		second := w.listen()
		a := w.open(0xa)
		b := w.open(0xb, func(c *Config) { c.Listeners = append(c.Listeners, second) })
		a.mustProbe(t, 0xb)
		w.setAddresses(0xb, second.Addr().String())
		a.lendSpare(&Answer{Hello: Hello{ID: 0xb}, Route: a.Route(0xb)}, true)
		time.Sleep(time.Second)

		w.setAddresses(0xb, b.addr(), second.Addr().String())
		a.mustProbe(t, 0xb)
		time.Sleep(time.Second)
		a.open.each(func(c *conn) {
			if c.addr == second.Addr().String() {
				t.Error("a connection still uses the second address")
			}
		})
	})
}

// TestSpareOfAnEndedProcess checks that callers do not wait for connections that will never be lent.
func TestSpareOfAnEndedProcess(t *testing.T) {
	simulate(t, func(t *testing.T, w *network) {
		a, b := w.open(0xa), w.open(0xb)
		b.mustProbe(t, 0xa)
		testtime.Until(t, "the spare connection", func() bool { return len(a.withLent(0xb, nil)) == 1 })
		_ = b.Close()
		began := time.Now()
		for range 3 {
			if _, err := a.dial(t.Context(), Raft, 0xb); err == nil || time.Since(began) > attemptDelay {
				t.Fatalf("got %v after %v of simulated time, want an error at once", err, time.Since(began))
			}
		}
	})
}

// TestRefusesAsksTheAddressInUse checks that other addresses of a member do not hide the end of its process.
func TestRefusesAsksTheAddressInUse(t *testing.T) {
	simulate(t, func(t *testing.T, w *network) {
		a, b := w.open(0xa), w.open(0xb)
		w.setAddresses(0xb, b.addr(), w.silentAddr())
		a.mustProbe(t, 0xb)
		before := a.Refuses(0xb, time.Second)
		_ = b.Close()
		if after := a.Refuses(0xb, time.Second); before || !after {
			t.Errorf("it refuses while it runs: %t; afterwards: %t", before, after)
		}
	})
}

// TestLendersComeAndGo checks that processes that have ended keep neither a connection nor the room of a new lender.
func TestLendersComeAndGo(t *testing.T) {
	simulate(t, func(t *testing.T, w *network) {
		a := w.open(0xa)
		for id := uint64(100); id <= 100+maxLenders; id++ {
			b := w.open(id)
			b.mustProbe(t, 0xa)
			time.Sleep(time.Second)
			if len(a.withLent(id, nil)) != 1 {
				t.Errorf("lender %d was not accepted", id-99)
			}
			_ = b.Close()
		}
		for id := uint64(100); id <= 100+maxLenders; id++ {
			a.Forget(id)
		}
		time.Sleep(time.Second)
		if open := len(connections(a)); open != 0 {
			t.Errorf("%d connections of removed members are open", open)
		}
	})
}

// TestProbeWhileMembersChangeToTLS checks that a member without TLS makes no calls that must fail. Each would be a
// warning in limpet status.
func TestProbeWhileMembersChangeToTLS(t *testing.T) {
	simulate(t, func(t *testing.T, w *network) {
		a, b := w.open(0xa, withToken(t, oneToken), withPlainMembers(0xb)), w.open(0xb)
		a.Lend(0xb)
		time.Sleep(time.Second)
		before := a.Stats().foreign()
		b.mustProbe(t, 0xa)
		if rejected := a.Stats().foreign() - before; rejected != 0 {
			t.Errorf("%d connections were rejected: %v", rejected, b.Notices())
		}
	})
}
