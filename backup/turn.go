package backup

import (
	"context"
	"errors"
	"time"

	"limpet/internal/wait"
	"limpet/sqlstore"
)

const (
	// chooseEvery is how often the members compare their states, unless the interval is shorter.
	chooseEvery = 2 * time.Second
	// catchUpTimeout is how far a member may be behind its cluster, and still be preferred.
	catchUpTimeout = 2 * time.Second
	// forgetFailure is after how long a member that has failed may take over again.
	forgetFailure = 10 * time.Minute
)

var errNotCaughtUp = errors.New("this member cannot catch up with a leader")

// rank is lower for a member that should rather ship.
func (s State) rank() (n int) {
	for _, worse := range []bool{s.Isolated, s.Error != "", s.OnDataDisk, s.FromCluster, s.Leading, !s.Shipping} {
		if n *= 2; worse {
			n++
		}
	}
	return n
}

// hasWorsePlace reports whether the member is less likely than another one to see the disk that the operator means.
func (s State) hasWorsePlace(other State) bool {
	if s.OnDataDisk != other.OnDataDisk {
		return s.OnDataDisk
	}
	return s.FromCluster && !other.FromCluster
}

// isTurnOf reports whether a member should ship. Members need not agree on that: if two ship, the only cost is
// some objects (A2).
func isTurnOf(id uint64, self State, others map[uint64]State) bool {
	bestID, best := id, self
	for id, st := range others {
		if st.hasPlaceOf(self) && (st.rank() < best.rank() || st.rank() == best.rank() && id < bestID) {
			bestID, best = id, st
		}
	}
	// If all fail, all try. A member stops only when a better one has succeeded.
	return bestID == id || best.Error != "" || self.Shipping && !best.Shipping
}

func (s *Shipper) chooseUntilDone(ctx context.Context) {
	ticker := time.Tick(min(chooseEvery, s.cfg.Interval))
	for {
		s.choose(ctx)
		if !wait.For(ctx.Done(), ticker) {
			return
		}
	}
}

// choose finds out whether it is this member's turn, and how far other members have shipped.
func (s *Shipper) choose(ctx context.Context) {
	isolated := s.catchUp(ctx) != nil
	s.locked(func() { s.state.Isolated = isolated })
	asked := time.Now()
	end, _ := s.journal.End()
	others := s.cfg.Others(ctx)
	self := s.State()
	for _, st := range others {
		s.startRev.Store(0)
		if st.hasPlaceOf(self) {
			s.followLine(parseLine(st.Line))
		}
	}
	turn := isTurnOf(s.cfg.Member, self, others)
	s.mu.Lock()
	defer s.mu.Unlock()
	if turn && !s.active {
		wait.Signal(s.chosen)
	}
	s.active, s.state.Shipping = turn, turn && s.state.Shipping
	if !turn && time.Since(s.failedAt) > forgetFailure {
		s.state.Error = ""
	}
	s.shippedByOthers = 0
	s.headOfOthers = ""
	if !turn {
		s.safe = sqlstore.Cursor{} // only a member that ships knows what the place has
	}
	for _, st := range others {
		if !st.Shipping || st.Isolated || !st.hasPlaceOf(s.state) {
			continue
		}
		s.stale = true
		s.headOfOthers = st.HeadObject
		if !st.hasWorsePlace(self) {
			s.shippedByOthers = max(s.shippedByOthers, st.Revision)
		}
		if turn {
			continue
		}
		s.state.Revision, s.safeAt = st.Revision, asked.Add(-time.Duration(st.LagMs)*time.Millisecond)
		s.state.CheckedAtMs = st.CheckedAtMs
		if !st.hasWorsePlace(self) {
			s.followBaseLocked(st.BaseObject)
		}
		if st.LagMs == 0 && st.Revision >= end.Rev {
			s.safe = end
		}
	}
}

func (s *Shipper) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if s.cfg.CatchUp(ctx) != nil {
		return errNotCaughtUp
	}
	return nil
}
