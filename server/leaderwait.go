package server

import (
	"context"
	"fmt"
	"time"
)

// awaitLeader waits until this member has caught up with the leader. If that takes long, the member serves
// meanwhile what needs no leader.
func (s *services) awaitLeader(ctx context.Context) error {
	timeout := time.NewTicker(leaderTimeout(s.cfg.Election))
	defer timeout.Stop()
	logged := false
	for {
		select {
		case <-s.node.Ready():
			return nil
		case <-timeout.C:
			logged = s.serveWithoutLeader(logged)
		case <-ctx.Done():
			return fmt.Errorf("stopped before the member was ready: %w", ctx.Err())
		}
	}
}

// leaderTimeout is how long a member waits for a leader before it serves without one: two elections.
func leaderTimeout(election time.Duration) time.Duration { return time.Second + 4*election }

// serveWithoutLeader starts to serve serializable reads, if the member has data that is known to be committed.
// Else it logs that once, and returns true; logged is what the call before has returned.
func (s *services) serveWithoutLeader(logged bool) bool {
	st := s.node.Status()
	switch {
	case s.store.Applied() > 0:
		if s.serveGRPC() {
			s.log.Warn("no leader: this member only serves serializable reads, of what it knows to be agreed on, until it finds one",
				"revision", s.store.Rev(), "index", s.store.Applied(), "not-known", st.LastIndex-min(st.LastIndex, s.store.Applied()))
		}
	case st.LastIndex > 1 && !logged: // the first entry only has the members
		s.log.Warn("no leader: this member serves nothing until it finds one, as it does not know what of its log was agreed on", "not-known", st.LastIndex)
		return true
	}
	return logged
}
