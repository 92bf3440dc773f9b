package stories

import (
	"testing"
	"time"

	"limpet/internal/testbed/sim"
	"limpet/server"
)

// useUplinks puts each board behind a router of its own, and into a VPN with the smallest MTU.
func (s *story) useUplinks() {
	s.network.SetBuffers(4 << 20) // as in Linux; small ones would keep the queues short

	uplinks := make(map[*board]*sim.Uplink)
	s.beforeStart = func(*board) {
		for _, from := range s.boards {
			if uplinks[from] == nil {
				uplinks[from] = &sim.Uplink{BytesPerSecond: 3_000_000 / 8, Queue: 2500 * time.Millisecond}
			}
			line := sim.Line{Delay: 12 * time.Millisecond, Uplink: uplinks[from], MTU: 1280}
			for _, to := range without(s.boards, from) {
				s.network.SetLine(from.host, to.host, line)
			}
		}
	}
}

// TestReturningMemberYieldsToWrites has a leader whose uplink also carries what another member has missed.
func TestReturningMemberYieldsToWrites(t *testing.T) {
	t.Parallel()
	wholeLog := server.DefaultConfig().MaxLogBytes
	for name, c := range map[string]struct {
		shape    shape
		logBytes int64
		syncTime time.Duration
	}{
		"entries":                {shape: shapes[3], logBytes: wholeLog},
		"database":               {shape: shapes[0], logBytes: smallLogBytes},
		"entries and slow cards": {shape: shapes[0], logBytes: wholeLog, syncTime: 200 * time.Millisecond},
		"beside a witness":       {shape: shapes[2], logBytes: smallLogBytes},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Run(t, func(t *testing.T, network *sim.Network) {
				s := newStory(t, network, c.shape, 1)
				defer s.end()
				s.configure = func(b *board) { b.member.MaxLogBytes = c.logBytes }
				s.useUplinks()
				s.startBoards()
				s.wantCalmReturn(c.syncTime)
			})
		})
	}
}

// wantCalmReturn lets a follower miss some megabytes. While it gets them, no write may fail, and the leader must stay.
func (s *story) wantCalmReturn(syncTime time.Duration) {
	leader, followers := s.roles()
	behind := followers[0]
	s.kill(behind)
	s.putRandom(leader, 4<<20)

	term := s.term()
	w := s.writeSteadily(leader)
	s.start(behind)
	for _, b := range s.boards {
		b.host.SetSyncTime(syncTime)
	}
	s.await(time.Minute, "a write at "+behind.name, func() bool {
		return s.do(s.clientsCtx, behind, call{kind: put, key: "k0"}).answered
	})

	w.stop()
	if now := s.term(); now != term || w.failed > 0 {
		s.violation("the term has gone from %d to %d, and %d writes have failed", term, now, w.failed)
	}
}
