package stories

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/internal/testbed/sim"
)

// TestResignedLeaderStandsAgain stalls the only board beside a witness for longer than a leader stays.
func TestResignedLeaderStandsAgain(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		s := newStory(t, network, shapes[2], 1)
		defer s.end()
		s.startBoards()
		leader, followers := s.roles()
		s.switchOff(followers[0])
		time.Sleep(10 * time.Second)

		const stall = 26 * time.Second
		leader.host.StallDisk(stall)
		writes := func() bool {
			ctx, cancel := context.WithTimeout(s.clientsCtx, 500*time.Millisecond)
			defer cancel()
			_, err := pb.NewKVClient(leader.conn).Put(ctx, &pb.PutRequest{Key: []byte("key")})
			return err == nil
		}
		s.await(stall+3*time.Second, "a write", writes)
	})
}
